import { createServer, type Socket } from 'node:net';
import { join } from 'node:path';
import { Fault } from '@incus/base/fault.js';
import { startDetached } from '../../../host/kernel/detached.js';
import { open, rm } from '../../../host/lanes/files.js';
import { readLog } from '../lxc-log.js';

/** criu-step.c knows this name too. */
const SOCKET = 'criu.socket';
const REASON_MAX = 300;

export interface CriuJob {
  readonly command: readonly [string, ...string[]];
  /** The container's run directory. */
  readonly dir: string;
  /** The log that the command tells CRIU to write. */
  readonly log: string;
  /** The names of CRIU's steps at which it waits, in their order. */
  readonly steps: readonly string[];
  /** The state that a dump makes. It is no longer valid if a step is refused. */
  readonly state?: string;
  /** The start and the end of an error message. */
  readonly failure: string;
  readonly advice?: string;
}

export interface HeldCriu {
  /** The ID of the process that the command has started. */
  readonly pid: number;
  /** Lets CRIU go on to the next of its `steps`. @returns The container's first process. @throws Fault if CRIU ends instead */
  nextStep(): Promise<number>;
  /** Lets CRIU go on from its last step. */
  release(): void;
  /** @throws Fault unless the command ends with success */
  untilEnded(): Promise<void>;
}

/** The options that a dump and its restore share. */
export const commonOptions = (sidecarPath: string, log: string): string[] => [
  ...['--no-default-config', '--log-file', log, '-v2', '--action-script', sidecarPath],
  ...['--tcp-established', '--network-lock', 'nftables', '--file-locks', '--link-remap', '--cpu-cap=ins'],
  // `soft` leaves the limits and the device list as LXC has set them.
  ...['--manage-cgroups=soft', '--enable-external-masters', '--enable-external-sharing'],
];

/** @param cgroups As in `/proc/PID/cgroup`. */
export const cgroupOptions = (cgroups: string): string[] =>
  [...cgroups.matchAll(/^\d+:([^:]*):(.*)$/gm)].flatMap(([, controllers, path = '']) => [
    '--cgroup-root',
    controllers === '' ? path : `${controllers}:${path}`,
  ]);

/**
 * Runs CRIU outside of the daemon, because a dump that is killed would damage the container. A step that `work` has not released fails,
 * also if the daemon dies. When `work` throws, this waits until CRIU has undone its part.
 */
export async function withCriu(job: CriuJob, work: (criu: HeldCriu) => Promise<void>): Promise<void> {
  const directory = await open(job.dir, 'r');
  const steps = new Steps(job.steps);
  const server = createServer((socket) => steps.accept(socket));
  try {
    await rm(join(job.dir, SOCKET), { force: true });
    await rm(job.log, { force: true });
    // The directory's own path may be too long for the address of a socket.
    await new Promise<void>((resolve, reject) => server.once('error', reject).listen(`${directory.path}/${SOCKET}`, resolve));
    const env = {
      PATH: process.env['PATH'] ?? '/usr/sbin:/usr/bin:/sbin:/bin',
      INCUS_CRIU_DIR: job.dir,
      INCUS_CRIU_STEPS: job.steps.join(' '),
      ...(job.state !== undefined && { INCUS_CRIU_STATE: job.state }),
    };
    const output = join(job.dir, 'criu.output');
    const { pid, exited } = await startDetached(job.command, output, { env });
    const failed = async (how: string): Promise<never> => {
      const reason = reasonIn(await readLog(job.log)) ?? (await readLog(output)).trim().split('\n').at(-1);
      throw new Fault('internal', `${job.failure}: ${reason || how}${job.advice ?? ''}`);
    };
    const criu: HeldCriu = {
      pid,
      nextStep: () => Promise.race([steps.next(), exited]).then((step) => (typeof step === 'number' ? step : failed(step))),
      release: () => steps.release(),
      untilEnded: () => exited.then((how) => (how === 'exit status 0' ? undefined : failed(how))),
    };
    await work(criu).catch(async (error: unknown) => {
      if (steps.refuse()) await exited;
      throw error;
    });
  } finally {
    steps.refuse();
    await new Promise((resolve) => server.close(resolve));
    await directory.close();
  }
}

class Steps {
  private held: Socket | undefined;
  private arrived = arrival();
  private isRefusing = false;
  private released = 0;

  constructor(private readonly names: readonly string[]) {}

  accept(socket: Socket): void {
    socket.on('error', () => socket.destroy());
    if (this.isRefusing) return void socket.destroy();
    socket.once('data', (line) => {
      this.held = socket;
      if (this.isRefusing) socket.destroy();
      else this.arrived.resolve(Number(line.toString()));
    });
  }

  next(): Promise<number> {
    this.release();
    return this.arrived.promise;
  }

  release(): void {
    if (this.held === undefined) return;
    this.held.end('1');
    [this.held, this.arrived] = [undefined, arrival()];
    this.released++;
  }

  /** @returns Whether that ends CRIU. At `post-resume` the guest runs already. */
  refuse(): boolean {
    this.isRefusing = true;
    this.held?.destroy();
    return (this.names[this.released] ?? 'post-resume') !== 'post-resume';
  }
}

function arrival(): { readonly promise: Promise<number>; readonly resolve: (pid: number) => void } {
  let resolve = (_pid: number): void => undefined;
  return { promise: new Promise<number>((settle) => (resolve = settle)), resolve };
}

/** CRIU goes on after these errors, or a later one says more. */
const HARMLESS = /RLIMIT|kerndat\.c|exited, status=/;

/** The first error in a log of CRIU. It may quote names that the guest has chosen. */
export function reasonIn(log: string): string | undefined {
  const errors = [...log.matchAll(/Error \([^)]*\): (.*)$/gm)];
  const [, reason] = errors.find(([line]) => !HARMLESS.test(line)) ?? errors.at(-1) ?? [];
  return reason?.replace(/\p{Cc}/gu, ' ').slice(0, REASON_MAX);
}
