/** The section of benchmarks.md, from the last result of each part. A part that has not run leaves dashes. */
import { kept, type Results } from './kept-results.js';
import type { Figures, OperationName } from './operations.js';
import type { RealTimes } from './real-cluster.js';
import { shown, table } from './tables.js';
import { launchCosts, targetRows } from './targets.js';

/** The rows of the first table: an operation, and the member whose CPU time is shown. */
const COSTS: readonly (readonly [title: string, name: OperationName, member: number])[] = [
  ['Change a key, on m2', 'change', 2],
  ['The same, for m1', 'change', 1],
  ['The same, for m3', 'change', 3],
  ['A minute with four scrapes, m3', 'minute', 3],
  ['The same, for m1', 'minute', 1],
  ['`incus cluster health`, m1', 'health', 1],
  ['`incus protection list`, m1', 'protection', 1],
  ['`incus list --all-projects`, m1', 'list', 1],
  ['Change the default profile, m1', 'profile', 1],
  ['Launch through m2', 'launch', 2],
];

const CALCULATED_MEMBERS = 100;

export function report(conditions: string): string {
  return `## A fleet

\`npm run bench:fleet\`. ${conditions}

The members run on fake drivers, with healing, routes, health checks, mesh networks, four stacks and 200 projects with a limit. Of ten instances, five have a replica, three a snapshot,
two a route and one a published port. All have a daily snapshot and a yearly backup. On m3, five get a snapshot every minute and one a backup.
m3 has up to 100 instances. m1 and m2 share the rest, which are stopped copies of rows and directories. m1 is the oldest member.

${costTable()}

The times are milliseconds of CPU time of the main thread, until the members are at rest again. The longest block is the most of that time which one of m1, m2 and m3 used while a small request waited.

${deathTable()}

Each of these clusters has only the instances of the dead member, and a healing threshold of 20 s.

${table(['Target at 50,000 instances', 'Measured', 'Limit', 'Result'], targetRows())}

${memberTable()}

The last column continues the straight line through the other two.`;
}

export function stockReport({ ours, stock }: Results['stock'], conditions: string): string {
  const row = (title: string, figure: keyof RealTimes, target: string): string[] => [
    title,
    `${ours[figure].toFixed(0)} ms`,
    `${stock[figure].toFixed(0)} ms`,
    `${(ours[figure] / stock[figure]).toFixed(2)}x`,
    target,
  ];
  const rows = [row('launch, BusyBox', 'launchMs', '≤ 0.4x'), row('client: incus list', 'listMs', '≤ 0.2x')];
  return `## A fleet beside stock Incus

Written by \`npm run bench:fleet -- --only stock\`: our cluster and one of stock Incus 7.0.2, one after the other, medians. ${conditions}
Each has three members with real drivers, a \`dir\` pool and 5,000 stopped instances. The figures are elapsed times of each program's own client.

${table(['What', 'Ours', 'Stock', 'Ratio', 'Target'], rows)}`;
}

function costTable(): string {
  const fleets = [kept('100'), kept('5000'), kept('50000'), kept('etcd')];
  const row = (title: string, figure: (fleet: Figures) => number | undefined): string[] => [
    title,
    ...fleets.map((fleet) => shown(fleet && figure(fleet))),
  ];
  const blockOf = (name: OperationName): string[] => row(`Longest block: ${name}`, ({ costs }) => costs[name]?.blockMs);
  return table(
    ['Three members', '100 instances', '5,000', '50,000', '5,000, log in etcd'],
    [
      ...COSTS.map(([title, name, member]) => row(title, ({ costs }) => costs[name]?.cpuMs[member - 1])),
      row('The same, for the member that gets it', (fleet) => launchCosts(fleet).chosen),
      row('The same, for the third', (fleet) => launchCosts(fleet).other),
      row('The first `incus cluster health`, m1', ({ firstHealthMs }) => firstHealthMs),
      ...[...new Set(COSTS.map(([, name]) => name))].map(blockOf),
      row('Memory of the largest member before the measurements, MiB', ({ memoryMiB }) => memoryMiB.atRest),
      row('Its peak, MiB', ({ memoryMiB }) => memoryMiB.peak),
    ],
  );
}

function deathTable(): string {
  const deaths = [kept('death-4'), kept('death-500'), kept('death-2000')];
  return table(
    ['A member dies with running replicated instances', '4', '500', '2,000'],
    [
      ['Until the first runs again, s', ...deaths.map((one) => shown(one && one.firstMs / 1000))],
      ['Until all run, s', ...deaths.map((one) => shown(one && one.allMs / 1000))],
      ['CPU time of both survivors, s', ...deaths.map((one) => shown(one && one.cpuMs / 1000))],
    ],
  );
}

function memberTable(): string {
  const few = kept('100');
  const many = kept('members');
  const row = (title: string, figure: (fleet: Figures) => number | undefined): string[] => {
    const low = (few && figure(few)) ?? Number.NaN;
    const high = (many && figure(many)) ?? Number.NaN;
    const slope = Math.max(0, high - low) / ((many?.members ?? Number.NaN) - 3);
    return [title, shown(low), shown(high), shown(low + slope * (CALCULATED_MEMBERS - 3))];
  };
  return table(
    ['100 instances, and two on each further member', '3 members', `${many?.members ?? 'Many'}`, `${CALCULATED_MEMBERS}, calculated`],
    [
      row('Change a key, for m1', ({ costs }) => costs.change?.cpuMs[0]),
      row('Launch through m2', ({ costs }) => costs.launch?.cpuMs[1]),
      row('A minute with four scrapes, m3', ({ costs }) => costs.minute?.cpuMs[2]),
      row('`incus cluster health`, m1', ({ costs }) => costs.health?.cpuMs[0]),
      row('Sent in that minute by an average member, kB', ({ costs, members }) => costs.minute && costs.minute.sentKB / members),
      row('Memory of the largest member, MiB', ({ memoryMiB }) => memoryMiB.atRest),
    ],
  );
}
