import { FILE_PORTS_EXTENSION, type ProtectionPlan, type ProtectionPost } from '@incus/api/cluster/protection-setup.js';
import { changeProtection } from '../protection/change.js';
import { type ApplyObject, type ApplyPlan, applyTitle } from '@incus/api/server/apply.js';
import { STACK_SET_PREFIX } from '@incus/api/server/stack.js';
import { planText } from '@incus/client/apply-plan-text.js';
import type { Input } from '@incus/client/compose/described.js';
import { portLimitOf } from '@incus/client/compose/file-protection.js';
import type { IncusClient } from '@incus/client/incus-client.js';
import { isStorable, type StackSource } from '@incus/api/server/stack-source.js';
import { withOffersAccepted } from '@incus/client/compose/translate/routes/service-routes.js';
import { print, printErrorLine, printWarning } from '../../output/stdio.js';
import type { Cli } from '../../cli/cli.js';
import { confirm, runOnSet } from './run.js';
import { requireApplyServer } from './server-release.js';
import { type CopyGuard, fillVolumes } from './compose/volume-fills.js';
import { type UpdateChoices, updateFields } from './update-flags.js';
import { type BuildChoices, deleteFormerBuilds, withBuiltImages } from './build/service-builds.js';
import { printOffers, printUrls, refusalOf, warnOfProxyOff } from './route-report.js';
import { updateVolumes } from './compose/volume-updates.js';

/** The exit code of a dry run that found something to change. */
const DRIFT = 2;

export interface ApplyChoices extends UpdateChoices, BuildChoices {
  readonly 'dry-run': boolean;
  readonly prune: boolean;
  readonly yes: boolean;
  readonly restart?: boolean;
  /** With neither of these two, the server's `apply.exact` decides. */
  readonly exact?: boolean;
  readonly merge?: boolean;
  readonly 'no-store'?: boolean;
  readonly 'accept-routes'?: boolean;
  /** The newest revision of the stack when its files were read from the server. */
  readonly baseRevision?: number | undefined;
  /** Called when the plan is accepted, before directories are copied. @returns The instances that it has stopped */
  readonly beforeFill?: (plan: ApplyPlan) => Promise<string[]>;
  readonly guardCopy?: CopyGuard;
}

/** Shows the plan for an input, and carries it out. */
export async function applyInput(
  cli: Pick<Cli, 'quiet' | 'exitCode'>,
  client: IncusClient,
  input: Input,
  flags: ApplyChoices,
): Promise<void> {
  const { set, source, protection } = input;
  await requireApplyServer(client);
  const built = await withBuiltImages(client, input, { ...flags, quiet: cli.quiet });
  const described = flags['accept-routes'] ? built.map(withOffersAccepted) : built;
  const { prune, restart } = flags;
  const objects = described.map(({ object }) => compact(restart && object.kind === 'instance' ? { ...object, restart } : object));
  const post = {
    set: set || 'unnamed',
    prune,
    objects,
    ...updateFields(objects, flags),
    merge: !flags.exact,
    merge_is_default: !flags.merge,
  };
  const makePlan = async (): Promise<ApplyPlan> => {
    const made = (await client.post<ApplyPlan>('/1.0/x-plans/apply', { ...post, prepares: true })).envelope.metadata;
    if (made.errors.length > 0) throw refusalOf(made, described);
    return made;
  };
  const plan = await makePlan();
  if (!cli.quiet) report(plan, described, set.startsWith(STACK_SET_PREFIX));
  if (flags['dry-run'] && (plan.changes.length > 0 || built !== input.described)) cli.exitCode = DRIFT;
  if (flags['dry-run'] && plan.proxy_off && !cli.quiet) warnOfProxyOff();
  // A stack that has no service yet has no ports.
  const keepsService = plan.changes.filter(({ kind, action }) => kind === 'instance' && action === 'create').length < serviceCount(input);
  if (flags['dry-run'] && keepsService) await closeDroppedPorts(cli, client, input, { isDryRun: true });
  if (flags['dry-run']) return protection && previewProtection(cli, client, protection, plan);
  const discard = confirmedLosses(plan, flags.yes);
  const files = {
    source: flags['no-store'] ? undefined : storable(source),
    delete_sources: flags['no-store'],
    revision: flags.baseRevision,
  };
  const stopped = await flags.beforeFill?.(plan);
  await fillVolumes(cli, client, described, makePlan, flags.guardCopy);
  await updateVolumes(cli, client, described);
  // Also without changes: a different run may be under way, and images may be newer.
  await runOnSet(cli, client, { method: 'POST', url: '/1.0/x-apply', body: { ...post, ...files, discard, stopped } }).catch(
    (error: unknown) => {
      const sent = described.flatMap(({ update }) => update?.source ?? []);
      if (sent.length > 0) printWarning(`The services keep the new files of ${sent.join(', ')}. To undo that, edit them and apply again`);
      throw error;
    },
  );
  if (serviceCount(input) > 0) await closeDroppedPorts(cli, client, input, { isDryRun: false });
  if (protection !== undefined) await protect(cli, client, protection);
  if (!cli.quiet) await printUrls(client, plan);
  await deleteFormerBuilds(client, input);
}

const serviceCount = ({ set, described }: Input): number =>
  set.startsWith(STACK_SET_PREFIX) ? described.filter(({ object }) => object.kind === 'instance').length : 0;

async function closeDroppedPorts(
  cli: Pick<Cli, 'quiet' | 'exitCode'>,
  client: IncusClient,
  { set, protection }: Input,
  { isDryRun }: { readonly isDryRun: boolean },
): Promise<void> {
  if (!(await client.hasExtension(FILE_PORTS_EXTENSION))) return;
  const post = portLimitOf(set.slice(STACK_SET_PREFIX.length), protection);
  const { changes } = (await client.post<ProtectionPlan>('/1.0/x-protection/x-plan', post)).envelope.metadata;
  if (changes.length === 0) return;
  if (!cli.quiet) print('Ports: ');
  await changeProtection(cli, client, post, { isDryRun });
  if (isDryRun) cli.exitCode = DRIFT;
}

/** What protection would change is known only for services that exist. */
async function previewProtection(
  cli: Pick<Cli, 'quiet' | 'exitCode'>,
  client: IncusClient,
  post: ProtectionPost,
  plan: ApplyPlan,
): Promise<void> {
  if (plan.changes.length > 0)
    return cli.quiet ? undefined : printErrorLine('Note: The stack is then protected, as x-incus.protection asks');
  if (!cli.quiet) print('Protection: ');
  const { changes } = await changeProtection(cli, client, post, { isDryRun: true });
  if (changes.length > 0) cli.exitCode = DRIFT;
}

async function protect(cli: Pick<Cli, 'quiet'>, client: IncusClient, post: ProtectionPost): Promise<void> {
  if (!cli.quiet) print('Protection: ');
  const ofFile = { ...post, ...((await client.hasExtension(FILE_PORTS_EXTENSION)) && { from_file: true }) };
  await changeProtection(cli, client, ofFile, { isDryRun: false }).catch((error: unknown) => {
    printErrorLine('The files were applied, but x-incus.protection has failed');
    throw error;
  });
}

function storable(source: StackSource | undefined): StackSource | undefined {
  if (source === undefined || isStorable(source)) return source;
  printWarning('The server does not keep the files of this stack, because they take more than 1 MiB');
  return undefined;
}

const isEmpty = (value: unknown): boolean => !value || (typeof value === 'object' && Object.keys(value).length === 0);

/** Leaves out what the server assumes anyway. */
const compact = (object: ApplyObject): Partial<ApplyObject> =>
  Object.fromEntries(
    Object.entries(object).filter(([field, value]) => (['description', 'profiles'].includes(field) ? value !== null : !isEmpty(value))),
  );

function report(plan: ApplyPlan, described: Input['described'], isStack: boolean): void {
  for (const { object, fill, update } of described) {
    if (fill !== undefined) printErrorLine(`Note: ${applyTitle(object)}: It is filled from ${fill.source}`);
    if (update !== undefined) printErrorLine(`Note: ${applyTitle(object)}: It gets the changes of ${update.source}`);
  }
  for (const note of plan.notes) printErrorLine(`Note: ${applyTitle(note)}: ${note.message}`);
  print(planText(plan, isStack));
  printOffers(described);
}

/** @returns The objects whose data the plan deletes. @throws Error unless the user agrees */
function confirmedLosses(plan: ApplyPlan, isConfirmed: boolean): string[] {
  const losing = plan.changes.filter((change) => change.deletes_data).map(applyTitle);
  if (losing.length > 0 && !isConfirmed) confirm('The plan deletes', 'Delete', `the data of ${losing.join(', ')}`);
  return losing;
}
