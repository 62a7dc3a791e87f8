import { messageOf } from '@incus/base/fault.js';
import { APPLY_EXTENSION, type ApplyMessage, type ApplyObject, type ApplyPlan, applyTitle } from '@incus/api/server/apply.js';
import type { IncusClient } from '@incus/client/incus-client.js';
import type { Cli } from '../../cli/cli.js';
import { command } from '../../cli/command.js';
import { boolFlag, listFlag, textFlag } from '../../cli/flags.js';
import { askBool } from '../../input/ask.js';
import { print, printErrorLine, printLine, printRaw } from '../../output/stdio.js';
import type { Described } from './documents.js';
import { Export } from './export.js';
import { readInput } from './input.js';
import { planText } from './plan-text.js';
import { Steps } from './steps.js';

/** The exit code of a dry run that found something to change. */
const DRIFT = 2;
const DONE = { create: 'Created', update: 'Updated', delete: 'Deleted' } as const;

export const apply = command({
  name: 'apply',
  usage: '[<remote>:]',
  short: 'Make projects, networks, volumes, profiles and instances as files describe them',
  long: `Make projects, networks, volumes, profiles and instances as files describe them

Each YAML document has a kind, a name, and the fields that "show" prints. Instances also have an image and a state.
A Compose file applies too. The server checks the whole plan first: if it has an error, nothing is changed.

The exit code is 0 on success, 1 after an error, and 2 if --dry-run has found something to change.`,
  example: `incus apply -f shop/ --dry-run
    Show what would change

incus apply -f compose.yaml --prune
    Create or update the services, and delete those that the file no longer has

incus apply --export --project shop > shop.yaml
    Write what a project has as a file`,
  arity: [0, 1],
  flags: {
    file: listFlag('File or directory to apply, or - for standard input', 'f'),
    'dry-run': boolFlag('Show the plan, and change nothing'),
    prune: boolFlag('Delete what this set has created and no longer describes'),
    restart: boolFlag('Restart the instances whose changes need it'),
    set: textFlag('Name of the set (default: the name of the file or directory)'),
    yes: boolFlag('Delete data without asking', 'y'),
    export: boolFlag('Print what the project has, as documents'),
  },
  async run({ cli, args, flags, usage }) {
    const { file: paths = [], prune, restart } = flags;
    if (flags.export && (paths.length > 0 || prune || restart || flags['dry-run'] || flags.set !== ''))
      throw new Error('--export cannot be combined with the flags for applying');
    if (!flags.export && paths.length === 0) return usage();
    const { client, remote, name } = await cli.resource(args[0] ?? '');
    if (name !== '') throw new Error(`Name files with -f: incus apply -f ${args[0]}`);
    await client.requireExtension(APPLY_EXTENSION);
    if (flags.export) return printRaw(await new Export(cli, client).text());
    const { set, described } = await readInput({ cli, client, remote }, paths, flags.set);
    if (set === '' && prune) throw new Error('--prune needs --set here, because the input has no single name');
    const objects = described.map(({ object }) => compact(restart && object.kind === 'instance' ? { ...object, restart } : object));
    const post = { set: set || 'unnamed', prune, prepares: true, objects };
    const plan = (await client.post<ApplyPlan>('/1.0/x-plans/apply', post)).envelope.metadata;
    if (plan.errors.length > 0) throw new Error(errorsText(plan.errors, described));
    if (!cli.quiet) report(plan);
    if (!flags['dry-run']) return carryOut(cli, client, confirmed(plan, flags.yes));
    if (plan.changes.length > 0) cli.exitCode = DRIFT;
  },
});

const isEmpty = (value: unknown): boolean => !value || (typeof value === 'object' && Object.keys(value).length === 0);

/** Leaves out what the server assumes anyway, and what an older one does not know. */
const compact = (object: ApplyObject): Partial<ApplyObject> =>
  Object.fromEntries(
    Object.entries(object).filter(([field, value]) => (['description', 'profiles'].includes(field) ? value !== null : !isEmpty(value))),
  );

function report(plan: ApplyPlan): void {
  for (const note of plan.notes) printErrorLine(`Note: ${applyTitle(note)}: ${note.message}`);
  print(planText(plan));
}

function errorsText(errors: readonly ApplyMessage[], described: readonly Described[]): string {
  const lines = errors.map((error) => {
    const isMeant = ({ object }: Described): boolean =>
      object.kind === error.kind &&
      object.name === error.name &&
      object.pool === error.pool &&
      [error.project, ''].includes(object.project);
    const place = described.find(isMeant)?.origin.place;
    return `  ${place === undefined ? 'cannot delete ' : `${place}: `}${applyTitle(error)}: ${error.message}`;
  });
  return [`Nothing was changed. The plan has ${errors.length === 1 ? 'an error' : `${errors.length} errors`}:`, ...lines].join('\n');
}

/** @throws Error unless the user agrees to lose the data */
function confirmed(plan: ApplyPlan, isConfirmed: boolean): ApplyPlan {
  const losing = plan.changes.filter((change) => change.deletes_data);
  if (losing.length === 0 || isConfirmed) return plan;
  const what = `the data of ${losing.map(applyTitle).join(', ')}`;
  if (!process.stdin.isTTY) throw new Error(`Nothing was changed. The plan deletes ${what}: confirm that with --yes`);
  if (!askBool(`Delete ${what}? (yes/no) [default=no]: `, 'no')) throw new Error('Nothing was changed');
  return plan;
}

async function carryOut(cli: Cli, client: IncusClient, { prepare = [], changes }: ApplyPlan): Promise<void> {
  const steps = new Steps(client);
  await steps.prepare(prepare);
  for (const [done, change] of changes.entries()) {
    try {
      await steps.carryOut(change);
    } catch (error) {
      const progress = `${done} of ${changes.length} changes were made. Fix the cause, and apply again`;
      throw new Error(`Failed to ${change.action} ${applyTitle(change)}: ${messageOf(error)}\n${await steps.resumeStopped()}${progress}`, {
        cause: error,
      });
    }
    if (!cli.quiet) printLine(`${DONE[change.action]} ${applyTitle(change)}`);
  }
}
