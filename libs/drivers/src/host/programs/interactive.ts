import { spawnSync } from 'node:child_process';
import { Fault } from '@incus/base/fault.js';

/** Runs a program that talks to the operator at this terminal, and waits for its end. @throws Fault `internal` when it fails. */
export function runAtTerminal(argv: readonly [string, ...string[]]): void {
  const [program, ...args] = argv;
  const { status, error } = spawnSync(program, args, { stdio: 'inherit' });
  if (error !== undefined) throw new Fault('internal', `Cannot run ${program}: ${error.message}`, {}, { cause: error });
  if (status !== 0) throw new Fault('internal', `${program} ended with status ${status ?? 'unknown'}`);
}
