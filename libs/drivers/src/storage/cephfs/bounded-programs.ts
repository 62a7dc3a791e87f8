import { Fault } from '@incus/base/fault.js';
import type { ProcessResult } from '../../host/process.js';
import { run } from '../programs/programs.js';

export type Argv = readonly [string, ...string[]];

/** @returns undefined when the promise is not settled in time */
export async function within<T>(limitMs: number, promise: Promise<T>): Promise<T | undefined> {
  let timer: NodeJS.Timeout | undefined;
  const late = new Promise<undefined>((resolve) => (timer = setTimeout(resolve, limitMs, undefined)));
  return Promise.race([promise, late]).finally(() => clearTimeout(timer));
}

/** Runs a program with untranslated messages, which tell a missing file from other failures. */
export const runPlainly = (argv: Argv, signal: AbortSignal): Promise<ProcessResult> =>
  run(argv, { env: { ...process.env, LC_ALL: 'C' }, signal });

/** A program that waits in the kernel may outlive its SIGKILL, so its end is not awaited. @throws Fault `unavailable` at the limit */
export async function runBounded(argv: Argv, limitMs: number, signal?: AbortSignal): Promise<ProcessResult> {
  const late = new AbortController();
  const result = await within(limitMs, runPlainly(argv, signal === undefined ? late.signal : AbortSignal.any([late.signal, signal])));
  if (result !== undefined) return result;
  late.abort();
  throw new Fault('unavailable', `CephFS did not answer "${argv[0]}" in time. See "ceph status"`);
}

export const isMissing = ({ stderr }: ProcessResult): boolean => stderr.trimEnd().endsWith('No such file or directory');

/** @returns the output @throws Fault unless the program succeeded */
export function outputOf({ exitCode, stdout, stderr }: ProcessResult): string {
  if (exitCode === 0) return stdout;
  throw new Fault('internal', `Failed on CephFS: ${stderr.trim().slice(-1000) || `exit status ${exitCode}`}`);
}
