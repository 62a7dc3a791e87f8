import type { HealthNote } from '@incus/api/cluster/health.js';
import type { Cli } from '../../cli/cli.js';
import { forReport } from '../../cli/command-scope.js';
import { withLocalTimes } from '../../output/dates.js';
import { printLine } from '../../output/stdio.js';
import { visibleLine } from '../../output/visible-text.js';

const SHOWN_MAX = 10;

/** Prints findings or notes below a table, each with its first command. Nothing if there are none. */
export function printBriefly(cli: Cli, title: string, entries: readonly HealthNote[]): void {
  if (entries.length === 0) return;
  printLine(title);
  for (const { member, message, commands } of entries.slice(0, SHOWN_MAX)) {
    printLine(`- ${visibleLine(withLocalTimes(member === '' ? message : `${member}: ${message}`))}`);
    if (commands[0] !== undefined) printLine(`    ${visibleLine(forReport(commands[0], cli))}`);
  }
  if (entries.length > SHOWN_MAX) printLine(`- and ${entries.length - SHOWN_MAX} more: see "incus cluster health --format=yaml"`);
}
