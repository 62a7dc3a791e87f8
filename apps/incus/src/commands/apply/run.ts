import { messageOf } from '@incus/base/fault.js';
import { type ApplyChange, type ApplyName, type ApplyOutcome, applyTitle } from '@incus/api/server/apply.js';
import { OperationError } from '@incus/client/api-error.js';
import type { IncusClient } from '@incus/client/incus-client.js';
import type { Cli } from '../../cli/cli.js';
import { runOperation } from '../../cli/wait.js';
import { askBool } from '../../input/ask.js';
import { Progress } from '../../output/progress.js';
import { printErrorLine, printLine } from '../../output/stdio.js';
import { withLocalTimes } from '../../output/dates.js';

const DONE = { create: 'Created', update: 'Updated', delete: 'Deleted' } as const;

function printMade(cli: Pick<Cli, 'quiet'>, change: ApplyName & Pick<ApplyChange, 'action'>): void {
  if (!cli.quiet) printLine(`${DONE[change.action]} ${applyTitle(change)}`);
}

/** Waits for the server's operation on a set, and prints what it did, also if it fails. @returns The number of changes */
export async function runOnSet(cli: Pick<Cli, 'quiet'>, client: IncusClient, request: Parameters<typeof runOperation>[2]): Promise<number> {
  const report = ({ made = [], notes = [] }: ApplyOutcome): number => {
    for (const change of made) printMade(cli, change);
    for (const note of new Set(notes)) printErrorLine(withLocalTimes(note));
    return made.length;
  };
  try {
    return report((await runOperation(client, new Progress(cli.quiet), request)).metadata ?? {});
  } catch (error) {
    if (error instanceof OperationError) report(error.operation.metadata ?? {});
    if (messageOf(error).includes('canceled by user'))
      printErrorLine('The server ends the run. It rolls back the update of a stack that has begun');
    throw error;
  }
}

/** @param fact Such as `The plan deletes`. @param question Such as `Delete`. @throws Error unless the user agrees */
export function confirm(fact: string, question: string, what: string): void {
  if (!process.stdin.isTTY) throw new Error(`Nothing was changed. ${fact} ${what}: confirm that with --yes`);
  if (!askBool(`${question} ${what}? (yes/no) [default=no]: `, 'no')) throw new Error('Nothing was changed');
}
