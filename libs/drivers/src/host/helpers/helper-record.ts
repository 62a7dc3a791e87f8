/** By its record, a later daemon finds a helper. It has "PID START-TIME", which the C programs write too. */
import { readSmallFile } from '../files/if-present.js';
import { isRunning, type ProcessIdentity, signalProcess } from '../kernel/detached.js';
import { writeFileSync } from '../lanes/blocking.js';

const RECORD = /^(\d+) (\d+)\n?$/;

/** @returns Undefined unless the process runs. */
export function readHelperRecord(path: string): ProcessIdentity | undefined {
  const [, pid, startTicks] = RECORD.exec(readSmallFile(path) ?? '') ?? [];
  const process = startTicks === undefined ? undefined : { pid: Number(pid), startTicks };
  return process !== undefined && isRunning(process) ? process : undefined;
}

export function writeHelperRecord(path: string, { pid, startTicks }: ProcessIdentity): void {
  writeFileSync(path, `${pid} ${startTicks}\n`, { mode: 0o600 });
}

/** Does not wait for the process, which may hang on a stalled pool. */
export function killRecorded(path: string): void {
  const process = readHelperRecord(path);
  if (process !== undefined) signalProcess(process, 'SIGKILL');
}
