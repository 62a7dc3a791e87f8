import { Fault } from '@incus/base/fault.js';
import type { ProcessResult } from '../../host/programs/process.js';
import { run, runWithin } from '../programs/programs.js';

export type Argv = readonly [string, ...string[]];

const plainEnvironment = () => ({ ...process.env, LC_ALL: 'C' });

/** Runs a program with untranslated messages, which tell a missing file from other failures. */
export const runPlainly = (argv: Argv, signal: AbortSignal): Promise<ProcessResult> => run(argv, { env: plainEnvironment(), signal });

/** As {@link runPlainly}. @throws Fault `unavailable` at the limit */
export async function runBounded(argv: Argv, limitMs: number, signal?: AbortSignal): Promise<ProcessResult> {
  const result = await runWithin(limitMs, argv, signal, { env: plainEnvironment() });
  if (result !== undefined) return result;
  throw new Fault('unavailable', `CephFS did not answer "${argv[0]}" in time. See "ceph status"`);
}

export const isMissing = ({ stderr }: ProcessResult): boolean => stderr.trimEnd().endsWith('No such file or directory');

/** @returns the output @throws Fault unless the program succeeded */
export function outputOf({ exitCode, stdout, stderr }: ProcessResult): string {
  if (exitCode === 0) return stdout;
  throw new Fault('internal', `Failed on CephFS: ${stderr.trim().slice(-1000) || `exit status ${exitCode}`}`);
}
