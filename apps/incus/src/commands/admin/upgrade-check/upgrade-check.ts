import { RELEASE } from '@incus/api/server/release.js';
import { command } from '../../../cli/command.js';
import { formatFlag } from '../../../cli/flags.js';
import { checkListFormat, printListing } from '../../../output/render.js';
import { wrapWords } from '../../../output/wrap-words.js';
import { readServerFacts, type ServerFacts } from './server-facts.js';
import { UPGRADE_STEPS } from './steps.js';

export interface DueStep {
  readonly step: string;
  readonly action: string;
  /** Empty if the step concerns scripts or files, which the server cannot see. */
  readonly objects: readonly string[];
}

/** A table shows no more for one step. The other formats have all. */
const SHOWN_OBJECTS = 20;

export function dueSteps(facts: ServerFacts): DueStep[] {
  return UPGRADE_STEPS.flatMap(({ title, action, find }) => {
    const objects = find?.(facts);
    return objects?.length === 0 ? [] : { step: title, action, objects: objects ?? [] };
  });
}

function objectsCell(objects: readonly string[], isTable: boolean): string {
  if (objects.length === 0) return 'your scripts and files';
  if (!isTable) return objects.join('\n');
  const rest = objects.length - SHOWN_OBJECTS;
  return [...objects.slice(0, SHOWN_OBJECTS).map(wrapWords), ...(rest > 0 ? [`and ${rest} more; see --format yaml`] : [])].join('\n');
}

export const upgradeCheck = command({
  name: 'upgrade-check',
  usage: '[<remote>:]',
  short: 'List the upgrade steps that concern a server',
  long: `List the upgrade steps that concern a server

Run it with the client of the new release, before you install anything. It lists
the steps of the changelog for release ${RELEASE} that concern this server or
cluster, and names their objects. It changes nothing. Run it on the server: a
remote does not show all instances that need a restart.`,
  arity: [0, 1],
  flags: { format: formatFlag() },
  check: (flags) => checkListFormat(flags.format),
  async run({ cli, args, flags }) {
    const { client } = await cli.remote(args[0] ?? '');
    const due = dueSteps(await readServerFacts(client));
    const isTable = flags.format.startsWith('table');
    printListing(flags.format, {
      header: ['STEP', 'CONCERNS'],
      rows: due.map(({ step, action, objects }) => [`${step}.\n${isTable ? wrapWords(action) : action}`, objectsCell(objects, isTable)]),
      raw: due,
      type: 'any',
    });
  },
});
