import type { Discrepancy, Verification } from '@incus/api/server/verification.js';
import { command } from '../../cli/command.js';
import { CommandFailure } from '../../cli/command-failure.js';
import { boolFlag, formatFlag } from '../../cli/flags.js';
import { checkListFormat, printListing } from '../../output/render.js';
import { printLine } from '../../output/stdio.js';
import { visibleLine } from '../../output/visible-text.js';
import { wrapWords } from '../../output/wrap-words.js';

/** Differs from 1, which means that the server could not be asked. */
const DIFFERENCES_LEFT = 2;

export const verify = command({
  name: 'verify',
  usage: '[<remote>:]',
  short: 'Compare the servers with the database',
  long: `Compare the servers with the database

Every member checks its database file, the volumes and snapshots in its pools,
the objects that its instances name, its image files, its firewall rules, its
bridges and its helper processes.

--repair restores rules, bridges, NICs and processes, and copies damaged images
from other members. It never deletes a volume, a snapshot or a record.

The exit status is 2 if a difference is left, and 1 if the server cannot be asked.`,
  arity: [0, 1],
  flags: { format: formatFlag(), repair: boolFlag('Restore what can be restored without deleting data') },
  check: (flags) => checkListFormat(flags.format),
  async run({ cli, args, flags }) {
    const { client, name } = await cli.resource(args[0] ?? '');
    if (name !== '') throw new Error(`Unexpected argument ${JSON.stringify(name)}: the name of a remote ends with a colon`);
    await client.requireExtension('x_verify');
    const report = (await client.post<Verification>('/1.0/x-verify', { repair: flags.repair })).envelope.metadata;
    const isTable = flags.format.startsWith('table');
    if (isTable && report.discrepancies.length === 0) return printLine('No differences found');
    printListing(flags.format, {
      header: ['AREA', 'MEMBER', 'STATUS', ...(isTable ? ['DIFFERENCE'] : ['OBJECT', 'DIFFERENCE', 'ADVICE'])],
      rows: report.discrepancies.map((one) => rowOf(one, isTable)),
      raw: report,
      type: 'any',
    });
    const left = report.discrepancies.filter(({ status }) => status !== 'repaired');
    if (left.length > 0) throw new CommandFailure(`Differences left: ${left.length}`, DIFFERENCES_LEFT);
  },
});

function rowOf({ area, member, status, object, message, advice }: Discrepancy, isTable: boolean): string[] {
  const head = [area, member, status.toUpperCase()];
  if (!isTable) return [...head, object, message, advice];
  const texts = [`${object}: ${message}`, ...(advice === '' ? [] : [`${status === 'failed' ? 'Cause' : 'Fix'}: ${advice}`])];
  return [...head, texts.map((text) => wrapWords(visibleLine(text))).join('\n')];
}
