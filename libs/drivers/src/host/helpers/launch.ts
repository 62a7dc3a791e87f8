/** The three ways in which a helper starts. Each returns when the helper serves. */
import { once } from 'node:events';
import { createInterface } from 'node:readline';
import type { Writable } from 'node:stream';
import { setTimeout as delay } from 'node:timers/promises';
import { Fault, messageOf } from '@incus/base/fault.js';
import { type DetachedOptions, inspectProcess, isRunning, type ProcessIdentity, signalProcess, startDetached } from '../kernel/detached.js';
import { readFile } from '../lanes/files.js';
import { leaveService } from '../programs/own-protection.js';
import { run, start, type StreamOptions } from '../programs/process.js';
import { readHelperRecord, writeHelperRecord } from './helper-record.js';
import type { AttachedRun } from './supervisor.js';

const READY_WAIT_MS = 10_000;
const POLL_MS = 5;

export type Command = readonly [string, ...string[]];
/** The start of the error message, which the program's reason ends. A function makes the whole error. */
type Failure = string | (() => Promise<Fault>);
type Readiness = (process: ProcessIdentity) => boolean | Promise<boolean>;

interface DetachedLaunch extends DetachedOptions {
  readonly log: string;
  readonly record?: string;
  readonly isReady: Readiness;
  readonly waitMs?: number;
  /** @param how Its exit status, or "no answer". */
  readonly failure: (how: string, output: string) => Fault;
}

async function fail(failure: Failure, reason: string): Promise<never> {
  throw typeof failure === 'string' ? new Fault('internal', `${failure}: ${reason}`) : await failure();
}

/** The reason of a failed start, for programs whose last line says it. */
export const withLastLine = (how: string, output: string): string => [how, output.split('\n').at(-1)].filter(Boolean).join(': ');

/** @returns False if the process ends first, or is late. */
export async function becomesReady(process: ProcessIdentity, isReady: Readiness, waitMs = READY_WAIT_MS): Promise<boolean> {
  for (const deadline = performance.now() + waitMs; isRunning(process) && performance.now() < deadline; await delay(POLL_MS))
    if (await isReady(process)) return true;
  return false;
}

/** For a program that stays in the foreground, and outlives the daemon. A failed start leaves no process. */
export async function launchDetached(argv: Command, launch: DetachedLaunch): Promise<ProcessIdentity> {
  const { pid, exited } = await startDetached(argv, launch.log, launch);
  const process = inspectProcess(pid);
  try {
    if (process !== undefined && launch.record !== undefined) writeHelperRecord(launch.record, process);
    if (process !== undefined && (await becomesReady(process, launch.isReady, launch.waitMs))) return process;
    const how = process !== undefined && isRunning(process) ? 'no answer' : await exited;
    throw launch.failure(how, (await readFile(launch.log, 'utf8')).trim());
  } catch (error) {
    if (process !== undefined) signalProcess(process, 'SIGKILL');
    throw error;
  }
}

/** For a command of the sidecar that goes to the background when it is ready, and writes its own record. */
export async function launchForking(
  argv: Command,
  record: string,
  failure: Failure,
  options: Pick<StreamOptions, 'env' | 'cwd'> = {},
): Promise<ProcessIdentity & { readonly stdout: string }> {
  const { exitCode, stdout, stderr } = await run(argv, options);
  const process = exitCode === 0 ? readHelperRecord(record) : undefined;
  if (process === undefined) return fail(failure, stderr.trim() || (exitCode === 0 ? 'it ended at once' : `exit status ${exitCode}`));
  leaveService(process.pid);
  return { ...process, stdout };
}

export interface LineRun extends AttachedRun {
  readonly stdin: Writable;
}

/**
 * For a command of the sidecar that prints lines, and ends with its standard input.
 * @param failure For one whose first line says that it is ready.
 */
export async function launchAttached(
  argv: Command,
  options: StreamOptions,
  hear: (line: string) => void,
  failure?: Failure,
): Promise<LineRun> {
  const { pid, stdin, stdout, stderr, exited } = await start(argv, { ...options, env: {} });
  let complaint = '';
  stderr.on('data', (text: Buffer) => (complaint = text.toString().trim()));
  const lines = createInterface({ input: stdout }).on('line', hear);
  // If the broker is lost, the exit can no longer be reported, and the process may still run.
  const ended = exited.then((status) => complaint || `exit status ${status}`, messageOf).finally(() => stdin.end());
  if (failure !== undefined) await Promise.race([once(lines, 'line'), ended.then((reason) => fail(failure, reason))]);
  const stop = (): Promise<unknown> => {
    stdin.end();
    return ended;
  };
  return { pid, stdin, ended, stop };
}
