import { APPLY_EXTENSION, type ApplyObject, type ApplyPlan, applyTitle } from '@incus/api/server/apply.js';
import { STACK_SET_PREFIX, STACKS_EXTENSION } from '@incus/api/server/stack.js';
import { planText } from '@incus/client/apply-plan-text.js';
import { ApplySteps } from '@incus/client/apply-steps.js';
import { errorsText } from '@incus/client/compose/described.js';
import { command } from '../../cli/command.js';
import { boolFlag, listFlag, textFlag } from '../../cli/flags.js';
import { waitFor } from '../../cli/wait.js';
import { Progress } from '../../output/progress.js';
import { print, printErrorLine, printRaw } from '../../output/stdio.js';
import { Export } from './export.js';
import { readInput } from './input.js';
import { confirm, printMade, runOnSet } from './run.js';

/** The exit code of a dry run that found something to change. */
const DRIFT = 2;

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
    exact: boolFlag('Also remove the keys and devices that this set has not written'),
    restart: boolFlag('Restart the instances whose changes need it'),
    set: textFlag('Name of the set (default: the name of the file or directory)'),
    profile: listFlag('Profile of the Compose file whose services run too'),
    'env-file': listFlag('File with the variables of the Compose file (default: .env)'),
    yes: boolFlag('Delete data without asking', 'y'),
    export: boolFlag('Print what the project has, as documents'),
  },
  async run({ cli, args, flags, usage }) {
    const { file: paths = [], prune, restart } = flags;
    if (flags.export && (paths.length > 0 || prune || restart || flags.exact || flags['dry-run'] || flags.set !== ''))
      throw new Error('--export cannot be combined with the flags for applying');
    if (!flags.export && paths.length === 0) return usage();
    const { client, remote, name } = await cli.resource(args[0] ?? '');
    if (name !== '') throw new Error(`Name files with -f: incus apply -f ${args[0]}`);
    await client.requireExtension(APPLY_EXTENSION);
    if (flags.export) return printRaw(await new Export(cli, client).text());
    const { set, described } = await readInput({ cli, client, remote }, paths, flags);
    if (set === '' && prune) throw new Error('--prune needs --set here, because the input has no single name');
    const objects = described.map(({ object }) => compact(restart && object.kind === 'instance' ? { ...object, restart } : object));
    const isOnServer = await client.hasExtension(STACKS_EXTENSION);
    const post = { set: set || 'unnamed', prune, objects, ...(isOnServer ? { merge: !flags.exact } : {}) };
    const plan = (await client.post<ApplyPlan>('/1.0/x-plans/apply', { ...post, prepares: true })).envelope.metadata;
    if (plan.errors.length > 0) throw new Error(errorsText(plan.errors, described));
    if (!cli.quiet) report(plan, set.startsWith(STACK_SET_PREFIX));
    if (flags['dry-run'] && plan.changes.length > 0) cli.exitCode = DRIFT;
    if (flags['dry-run']) return;
    const discard = confirmedLosses(plan, flags.yes);
    // Also without changes: a different run may be under way, and images may be newer.
    if (isOnServer) return void (await runOnSet(cli, client, { method: 'POST', url: '/1.0/x-apply', body: { ...post, discard } }));
    const steps = new ApplySteps(client, { wait: (operation) => waitFor(operation, new Progress(true)) });
    await steps.follow(plan, (change) => printMade(cli, change));
  },
});

const isEmpty = (value: unknown): boolean => !value || (typeof value === 'object' && Object.keys(value).length === 0);

/** Leaves out what the server assumes anyway, and what an older one does not know. */
const compact = (object: ApplyObject): Partial<ApplyObject> =>
  Object.fromEntries(
    Object.entries(object).filter(([field, value]) => (['description', 'profiles'].includes(field) ? value !== null : !isEmpty(value))),
  );

function report(plan: ApplyPlan, isStack: boolean): void {
  for (const note of plan.notes) printErrorLine(`Note: ${applyTitle(note)}: ${note.message}`);
  print(planText(plan, isStack));
}

/** @returns The objects whose data the plan deletes. @throws Error unless the user agrees */
function confirmedLosses(plan: ApplyPlan, isConfirmed: boolean): string[] {
  const losing = plan.changes.filter((change) => change.deletes_data).map(applyTitle);
  if (losing.length > 0 && !isConfirmed) confirm('The plan deletes', 'Delete', `the data of ${losing.join(', ')}`);
  return losing;
}
