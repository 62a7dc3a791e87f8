import type { AuthEntitlements } from '@incus/api/access/auth-login.js';
import type { HealthReport } from '@incus/api/cluster/health.js';
import type { Protection, RestoreProtection } from '@incus/api/cluster/protection.js';
import { messageOf } from '@incus/base/fault.js';
import type { IncusClient } from '@incus/client/incus-client.js';
import type { Cli } from '../../cli/cli.js';
import { forReport } from '../../cli/command-scope.js';
import { command } from '../../cli/command.js';
import { boolFlag, columnsFlag, formatFlag } from '../../cli/flags.js';
import { type Column, parseColumns, rowsOf } from '../../output/columns.js';
import { ageText, localDate, withLocalTimes } from '../../output/dates.js';
import { byColumns } from '../../output/natural-sort.js';
import { checkListFormat, printListing } from '../../output/render.js';
import { printLine } from '../../output/stdio.js';
import { visibleLine } from '../../output/visible-text.js';
import { printBriefly } from '../cluster/finding-lines.js';

const newest = (times: readonly (string | null)[]): string => {
  const [time] = times.flatMap((one) => one ?? []).sort((a, b) => Date.parse(b) - Date.parse(a));
  return time === undefined ? '' : localDate(time);
};

function failoverText({ failover: { status, member } }: Protection): string {
  return member === '' ? status.toUpperCase() : `${status.toUpperCase()} (${member})`;
}

/** A volume that is left out has a row of its own. A host path has none. */
function restorableText({ restores }: Protection): string {
  const time = newest(restores.map((one) => one.restorable_to));
  const isWhole = restores.some((one) => one.restorable_to !== null && !one.left_out.some((name) => name.startsWith('/')));
  if (time === '') return 'NONE';
  if (!isWhole) return `${time} (PARTIAL)`;
  return restores.some((one) => one.same_disk) ? `${time} (SAME DISK)` : time;
}

const problemsOf = ({ repository, problem, left_out, same_disk, overdue, drill_error }: RestoreProtection): string[] =>
  [
    problem,
    left_out.length > 0 ? `Leaves out ${left_out.join(', ')}` : '',
    same_disk ? 'It is on the same disk as the data' : '',
    overdue ? 'The backup is overdue' : '',
    drill_error && `The drill failed: ${drill_error}`,
  ].flatMap((text) => (text === '' ? [] : `${repository}: ${text}`));

const COMMANDS_PER_REMEDY = 3;

function printRemedies(cli: Cli, objects: readonly Protection[]): void {
  const actions = objects.flatMap((one) => [one.failover, ...one.restores, one]).flatMap(({ x_actions = [] }) => x_actions);
  for (const label of new Set(actions.map((action) => action.label))) {
    const lines = [...new Set(actions.flatMap((action) => (action.label === label ? (action.command ?? []) : [])))];
    if (lines.length > 0) printLine(`${visibleLine(label)}:`);
    for (const line of lines.slice(0, COMMANDS_PER_REMEDY)) printLine(`  ${visibleLine(forReport(line, cli))}`);
    if (lines.length > COMMANDS_PER_REMEDY) printLine(`  and ${lines.length - COMMANDS_PER_REMEDY} more`);
  }
}

/** No row shows a failed job, an old replica or a lost member, so a table without problems would mislead. Only administrators may ask. */
async function printFindings(cli: Cli, client: IncusClient): Promise<void> {
  try {
    const { value: rights } = await client.get<AuthEntitlements>('/1.0/x-auth/self/entitlements');
    if (!rights['server']?.includes('can_edit')) return;
    const { findings } = (await client.get<HealthReport>('/1.0/x-health')).value;
    printBriefly(
      cli,
      'Findings of "incus cluster health" that concern protection:',
      findings.filter(({ protection }) => protection),
    );
  } catch (error) {
    printLine(`The findings of health could not be read: ${visibleLine(messageOf(error))}`);
  }
}

const DEFAULT_COLUMNS = 'tnLflrPE';
const COLUMNS: Readonly<Record<string, Column<Protection>>> = {
  e: { name: 'PROJECT', show: (it) => it.project },
  t: { name: 'TYPE', show: (it) => it.type },
  n: { name: 'NAME', show: (it) => (it.type === 'instance' ? it.name : `${it.pool}/${it.name}`) },
  L: { name: 'LOCATION', show: (it) => it.location },
  f: { name: 'FAILOVER', show: failoverText },
  l: { name: 'LOSES', show: (it) => ageText(it.failover.loses_seconds) },
  w: { name: 'WHY', show: (it) => withLocalTimes(it.failover.reason) },
  r: { name: 'RESTORABLE TO', show: restorableText },
  P: { name: 'PROVEN', show: (it) => newest(it.restores.map((one) => one.proven_at)) },
  F: { name: 'LAST FAILOVER', show: (it) => newest([it.failover.proven_at]) },
  E: {
    name: 'PROBLEMS',
    show: ({ failover, restores }) =>
      [...(failover.status !== 'none' && failover.reason !== '' ? [failover.reason] : []), ...restores.flatMap(problemsOf)]
        .map(withLocalTimes)
        .join('\n'),
  },
};

export const list = command({
  name: 'list',
  aliases: ['ls'],
  usage: '[<remote>:]',
  short: 'List what can fail over, and what can be restored',
  long: `List what can fail over, and what can be restored

The server plans the loss of each member and the recovery from each repository,
and changes nothing. Below the default table, administrators also get the
findings of "incus cluster health" that concern protection.

Default column layout: ${DEFAULT_COLUMNS}

Columns (-c):
  e - Project
  t - Type: instance, volume or bucket
  n - Name
  L - Cluster member that has it
  f - Whether it would fail over now, and to which member
  l - The changes of so long a time would be lost
  w - Why the failover is not automatic
  r - Newest instant to which it can be restored
  P - Last recovery drill that passed
  F - Last failover to a replica
  E - Problems`,
  arity: [0, 1],
  flags: { 'all-projects': boolFlag('List the objects of all projects'), columns: columnsFlag(DEFAULT_COLUMNS), format: formatFlag() },
  check: (flags) => checkListFormat(flags.format),
  async run({ cli, args, flags, given }) {
    const allProjects = flags['all-projects'];
    if (cli.flags.project !== '' && allProjects) throw new Error("Can't specify --project with --all-projects");
    const { client, name } = await cli.resource(args[0] ?? '');
    if (name !== '') throw new Error('The only argument is a remote, which ends with a colon');
    await client.requireExtension('x_protection');
    const query = { 'all-projects': allProjects ? 'true' : undefined };
    const { value: raw } = await client.get<Protection[]>('/1.0/x-protection', { query });
    const columns = parseColumns(COLUMNS, allProjects && !given.has('columns') ? `e${DEFAULT_COLUMNS}` : flags.columns);
    const header = columns.map((column) => column.name);
    printListing(flags.format, { header, rows: rowsOf(columns, raw).sort(byColumns), raw, type: '[]Protection' });
    if (flags.format !== 'table' || given.has('columns')) return;
    printRemedies(cli, raw);
    await printFindings(cli, client);
  },
});
