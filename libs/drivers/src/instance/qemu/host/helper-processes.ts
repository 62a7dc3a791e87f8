import { createHash } from 'node:crypto';
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { Fault } from '@incus/base/fault.js';
import { inspectProcess, isRunning, type ProcessIdentity, signalProcess, startDetached } from '../../../host/kernel/detached.js';
import { readRecord, writeRecord } from '../../../host/files/record-file.js';
import { existsSync } from '../../../host/lanes/blocking.js';
import { readFile, rm } from '../../../host/lanes/files.js';
import { VmConfinement } from './vm-confinement.js';

const READY_WAIT_MS = 10_000;
const LOOK_MS = 5;

/** A program that serves one device of the guest, and ends with QEMU. */
export interface Helper {
  readonly device: string;
  /** What it does, for when that fails. */
  readonly purpose: string;
  /** @param socket Where it is to listen, in the directory that it is started in. */
  readonly command: (socket: string) => readonly [string, ...string[]];
}

interface RecordedHelper extends ProcessIdentity {
  readonly device: string;
}

/** The programs beside one VM's QEMU. They are recorded, so that those of a start that failed are found. */
export class HelperProcesses {
  /** The VM's run directory, in which they are started. */
  readonly folder: string;
  readonly sidecarPath: string;
  readonly confinement: VmConfinement;
  private readonly file: string;

  constructor({ runDir, sidecarPath }: { readonly runDir: string; readonly sidecarPath: string }, key: string) {
    this.sidecarPath = sidecarPath;
    this.folder = join(runDir, key);
    this.confinement = new VmConfinement(this.folder);
    this.file = join(this.folder, 'helpers.json');
  }

  /** @returns Its socket, in the VM's run directory. @throws Fault naming the device */
  async start({ device, purpose, command }: Helper): Promise<string> {
    const socket = this.socketOf(device);
    await rm(join(this.folder, socket), { force: true });
    const log = join(this.folder, `${socket}.log`);
    const argv = command(socket);
    const { exited } = await this.run(device, argv, log, { cwd: this.folder });
    let how: string | undefined;
    void exited.then((status) => (how = status));
    for (const deadline = Date.now() + READY_WAIT_MS; !existsSync(join(this.folder, socket)); await pause(LOOK_MS)) {
      if (how === undefined && Date.now() <= deadline) continue;
      const reason = (await readFile(log, 'utf8')).trim().split('\n').at(-1) ?? '';
      throw new Fault(
        'internal',
        `Failed to ${purpose} of device "${device}": ${argv[0]}: ${how ?? 'no answer'}${reason && `: ${reason}`}`,
      );
    }
    return socket;
  }

  /** Starts swtpm, which is connected already: it has the socket as descriptor 3. @param cwd The directory with its state. */
  async startConnected(device: string, argv: readonly [string, ...string[]], cwd: string, socket: number): Promise<void> {
    const confined = await this.confinement.tpm(argv, cwd);
    // A spawn waits until the child has entered its directory, and this one is in a pool.
    const log = join(this.folder, `${this.socketOf(device)}.log`);
    await this.run(device, ['env', `--chdir=${cwd}`, ...confined], log, { cwd: this.folder, descriptors: [socket] });
  }

  private async run(
    device: string,
    argv: readonly [string, ...string[]],
    log: string,
    options: { readonly cwd: string; readonly descriptors?: readonly number[] },
  ): Promise<{ readonly exited: Promise<string> }> {
    const { pid, exited } = await startDetached(argv, log, options);
    const found = inspectProcess(pid);
    if (found !== undefined) await this.record([...(await this.recorded()), { device, pid, startTicks: found.startTicks }]);
    return { exited };
  }

  /** What is left when QEMU has ended or never came. @param device Default: all. */
  async end(device?: string): Promise<void> {
    const helpers = await this.recorded();
    const isOver = (helper: RecordedHelper): boolean => device === undefined || helper.device === device;
    for (const helper of helpers.filter(isOver)) {
      signalProcess(helper, 'SIGKILL');
      await rm(join(this.folder, this.socketOf(helper.device)), { force: true });
    }
    await this.record(helpers.filter((helper) => !isOver(helper) && isRunning(helper)));
  }

  /** Not the same in two directories: QEMU's own virtiofsd keeps a lock for each name, whatever directory the socket is in. */
  private socketOf(device: string): string {
    return `fs-${createHash('sha256').update(`${this.folder}/${device}`).digest('hex').slice(0, 16)}`;
  }

  private async recorded(): Promise<readonly RecordedHelper[]> {
    return (await readRecord<RecordedHelper[]>(this.file)) ?? [];
  }

  private async record(helpers: readonly RecordedHelper[]): Promise<void> {
    if (helpers.length === 0) await rm(this.file, { force: true });
    else await writeRecord(this.file, helpers);
  }
}
