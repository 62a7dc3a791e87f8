import type { HealthFinding, HealthReport, HealthStatus } from '@incus/api/cluster/health.js';
import { messageOf } from '@incus/base/fault.js';
import type { Cli } from '../../cli/cli.js';
import { command } from '../../cli/command.js';
import { CommandFailure } from '../../cli/command-failure.js';
import { forReport } from '../../cli/command-scope.js';
import { formatFlag } from '../../cli/flags.js';
import { checkListFormat, printListing } from '../../output/render.js';
import { printLine } from '../../output/stdio.js';
import { visibleLine } from '../../output/visible-text.js';
import { wrapWords } from '../../output/wrap-words.js';
import { localDate, withLocalTimes } from '../../output/dates.js';
import { printBriefly } from './finding-lines.js';

const EXIT_CODES: Readonly<Record<HealthStatus, number>> = { ok: 0, warning: 1, critical: 2 };

/** A server that is starting holds requests for 10 seconds. */
const PATIENCE_MS = 20_000;
/** The first report on a large cluster reads all its instances. */
const REPORT_MS = 120_000;

export const health = command({
  name: 'health',
  usage: '[<remote>:]',
  short: 'Check the health of the cluster or server',
  long: `Check the health of the cluster or server

Ask this first. It checks members, disks, pools, certificates, networks and
instances, includes the problems of protection, backups, replicas, routes,
stacks, warnings, doctor and the last verify, and prints the commands that fix
each. It needs no quorum. Notes are gaps that may be your choice.

The exit status is 0 if all is well, 1 for warnings, and 2 for critical findings
or if the server cannot be asked.`,
  arity: [0, 1],
  flags: { format: formatFlag() },
  async run({ cli, args, flags }) {
    const report = await ask(cli, args[0] ?? '', flags.format);
    const isTable = flags.format.startsWith('table');
    if (isTable) for (const line of summaryOf(report)) printLine(line);
    if (!isTable || report.findings.length > 0)
      printListing(flags.format, {
        header: ['SEVERITY', 'CHECK', 'MEMBER', 'FINDING', ...(isTable ? [] : ['ADVICE', 'COMMANDS'])],
        rows: report.findings.map((finding) => rowOf(cli, finding, isTable)),
        raw: report,
        type: 'any',
      });
    if (isTable && report.omitted_findings > 0) printLine(`${report.omitted_findings} more findings are not shown`);
    if (isTable) printBriefly(cli, 'Notes, which do not change the status:', report.notes ?? []);
    const checks = [...new Set(report.findings.map(({ check }) => check))];
    if (report.status !== 'ok') throw new CommandFailure(`Failed checks: ${checks.join(', ')}`, EXIT_CODES[report.status]);
  },
});

/** A wrong format or remote exits as a critical finding does: a monitor must not take it for a warning. */
async function ask(cli: Cli, remote: string, format: string): Promise<HealthReport> {
  try {
    checkListFormat(format);
    const client = await inTime(PATIENCE_MS, connect(cli, remote));
    return (await inTime(REPORT_MS, client.get<HealthReport>('/1.0/x-health'))).value;
  } catch (cause) {
    throw new CommandFailure(messageOf(cause), EXIT_CODES.critical, { cause });
  }
}

async function connect(cli: Cli, remote: string) {
  const { client, name } = await cli.resource(remote);
  if (name !== '') throw new Error(`Unexpected argument ${JSON.stringify(name)}: the name of a remote ends with a colon`);
  await client.requireExtension('x_health');
  return client;
}

function inTime<T>(ms: number, work: Promise<T>): Promise<T> {
  let timer: NodeJS.Timeout | undefined;
  const late = new Promise<never>((_resolve, reject) => {
    timer = setTimeout(() => reject(new Error(`The server did not answer within ${ms / 1000} seconds`)), ms);
  });
  return Promise.race([work, late]).finally(() => clearTimeout(timer));
}

function summaryOf({ status, checked_by, fault_tolerance, members, snapshots, backups }: HealthReport): string[] {
  const checked = members.filter((member) => member.checked).length;
  const ofCluster = [
    `Members: ${checked} of ${members.length} checked, as seen from ${checked_by}`,
    `Members that may still fail: ${fault_tolerance < 0 ? 'none, the quorum is lost' : fault_tolerance}`,
  ];
  return [
    `Status: ${status.toUpperCase()}`,
    ...(checked_by === '' ? [] : ofCluster),
    `Snapshot schedules: ${snapshots.scheduled} active, ${snapshots.overdue} overdue`,
    `Backup schedules: ${backups.scheduled} active, ${backups.failed} failed, ${backups.overdue} overdue`,
    `Exports stored on the servers: ${backups.stored}${backups.newest_stored_at === null ? '' : `, the newest from ${localDate(backups.newest_stored_at)}`}`,
  ];
}

/** Commands stay on one line, so that they can be copied. A line break in a name or an error must not look like one more command. */
function rowOf(cli: Cli, { severity, check, member, message, advice, commands }: HealthFinding, isTable: boolean): string[] {
  const head = [severity.toUpperCase(), check, member];
  if (!isTable) return [...head, message, advice, commands.join('; ')];
  const texts = [message, `Fix: ${advice}`].map((text) => wrapWords(withLocalTimes(visibleLine(text))));
  return [...head, [...texts, ...commands.map((line) => `  ${visibleLine(forReport(line, cli))}`)].join('\n')];
}
