import { spawn } from 'node:child_process';
import { setTimeout as delay } from 'node:timers/promises';
import { Fault } from '@incus/base/fault.js';
import { notStartedWith } from '../programs/missing-program.js';
import { ifPresent } from '../files/if-present.js';
import { constants, open, stat } from '../lanes/files.js';
import { readdirSync, readFileSync } from '../lanes/blocking.js';
import { dropOomProtection, leaveService } from '../programs/own-protection.js';

/** A program that goes on when the daemon ends. */
export interface DetachedProcess {
  readonly pid: number;
  /** Settles when it ends while this daemon still runs: how, in the words of a shell, and what it had written. */
  readonly exited: Promise<string>;
}

export interface DetachedOptions {
  readonly cwd?: string;
  /** Open files that it gets as descriptors 3 and up. */
  readonly descriptors?: readonly number[];
  /** Its whole environment, instead of our PATH. */
  readonly env?: Readonly<Record<string, string>>;
  /** It keeps the daemon's OOM score. */
  readonly isEssential?: boolean;
}

/**
 * Starts a program in a session of its own, its output in a file (emptied first): neither a signal to our process
 * group nor our end reaches it, and it is no part of our service. It gets no environment of ours but PATH.
 * @throws Fault `internal` when it cannot be started.
 */
export async function startDetached(
  argv: readonly [string, ...string[]],
  logPath: string,
  {
    cwd = '/',
    descriptors = [],
    isEssential = false,
    env = { PATH: process.env['PATH'] ?? '/usr/sbin:/usr/bin:/sbin:/bin' },
  }: DetachedOptions = {},
): Promise<DetachedProcess> {
  const log = await open(logPath, constants.O_WRONLY | constants.O_CREAT | constants.O_TRUNC | constants.O_APPEND, 0o640);
  try {
    const [program, ...args] = argv;
    const { child, exited } = await log.lend(async (output) => {
      const child = spawn(program, args, { detached: true, stdio: ['ignore', output, output, ...descriptors], env, cwd });
      const exited = new Promise<string>((resolve) => {
        child.once('exit', (code, signal) => resolve(signal === null ? `exit status ${code}` : `signal: ${signal}`));
      });
      await new Promise<void>((resolve, reject) => {
        child.once('spawn', resolve);
        child.once('error', (cause) => void notStartedWith(argv, cause, [cwd]).then(reject));
      });
      return { child, exited };
    });
    child.unref();
    const pid = child.pid ?? 0;
    if (!isEssential) dropOomProtection(pid);
    leaveService(pid);
    return { pid, exited };
  } finally {
    await log.close();
  }
}

/** A process, told apart from a later one with the same id by when it started. */
export interface ProcessIdentity {
  readonly pid: number;
  /** Kernel clock ticks since boot (field 22 of `/proc/PID/stat`). */
  readonly startTicks: string;
}

interface ProcessStatus extends ProcessIdentity {
  readonly argv: readonly string[];
  readonly uid: number;
}

/**
 * What runs under an id now; undefined when nothing does, or only a zombie waiting to be reaped. Synchronous: the kernel
 * answers from memory, and a trip through the thread pool takes many times as long.
 */
export function inspectProcess(pid: number): ProcessStatus | undefined {
  try {
    const startTicks = startTicksOf(pid);
    if (startTicks === undefined) return undefined;
    const uid = Number(/^Uid:\s+(\d+)/m.exec(readFileSync(`/proc/${pid}/status`, 'utf8'))?.[1] ?? '-1');
    return { pid, startTicks, argv: readFileSync(`/proc/${pid}/cmdline`, 'utf8').split('\0').slice(0, -1), uid };
  } catch (error) {
    if (isGone(error)) return undefined;
    throw error;
  }
}

export function isRunning({ pid, startTicks }: ProcessIdentity): boolean {
  try {
    return startTicksOf(pid) === startTicks;
  } catch (error) {
    if (isGone(error)) return false;
    throw error;
  }
}

function startTicksOf(pid: number): string | undefined {
  const text = readFileSync(`/proc/${pid}/stat`, 'utf8');
  // The name in brackets may itself hold brackets and blanks: fields count from the last one.
  const fields = text.slice(text.lastIndexOf(')') + 2).split(' ');
  // A process whose first thread has ended shows as a zombie, while its other threads run.
  const hasEnded = fields[0] === 'X' || (fields[0] === 'Z' && Number(fields[17]) <= 1);
  return hasEnded ? undefined : fields[19];
}

export const isGone = (error: unknown): boolean => ['ENOENT', 'ESRCH'].includes((error as NodeJS.ErrnoException).code ?? '');

/** Sends a signal. @returns false when the process had ended. */
export function signalProcess(identity: ProcessIdentity, signal: NodeJS.Signals | 0): boolean {
  if (!isRunning(identity)) return false;
  try {
    process.kill(identity.pid, signal);
    return true;
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'ESRCH') return false;
    throw error;
  }
}

const STOP_MS_MAX = 2000;
const POLL_MS = 4;

/**
 * Terminates a process, kills it if it stays, and waits for its end.
 * @param name For the error. @param first 0 for one that is ending by itself.
 */
export async function endProcess(identity: ProcessIdentity, name: string, first: NodeJS.Signals | 0 = 'SIGTERM'): Promise<void> {
  for (const signal of [first, 'SIGKILL'] as const) {
    if (!signalProcess(identity, signal)) return;
    const deadline = performance.now() + STOP_MS_MAX;
    while (performance.now() < deadline) {
      if (!isRunning(identity)) return;
      await delay(POLL_MS);
    }
  }
  throw new Fault('internal', `Unable to kill ${name} (process ${identity.pid})`);
}

/** The process of root that has a file as its working directory or output. A guest can imitate arguments, but not that. */
export async function processUsing(name: string, link: 'cwd' | 'fd/1', path: string): Promise<ProcessIdentity | undefined> {
  const own = await ifPresent(stat(path));
  if (own === undefined) return undefined;
  for (const candidate of processesNamed(name).filter(({ uid }) => uid === 0)) {
    const used = await ifPresent(stat(`/proc/${candidate.pid}/${link}`));
    if (used?.dev === own.dev && used.ino === own.ino) return candidate;
  }
  return undefined;
}

/** Also those of containers. Reading the command line of a process waits while it waits for a stalled disk. Reading its name does not. */
export function processesNamed(name: string): ProcessStatus[] {
  return readdirSync('/proc').flatMap((entry) => {
    try {
      const isNamed = /^\d+$/.test(entry) && readFileSync(`/proc/${entry}/comm`, 'utf8').includes(name);
      return (isNamed ? inspectProcess(Number(entry)) : undefined) ?? [];
    } catch (error) {
      if (isGone(error)) return [];
      throw error;
    }
  });
}
