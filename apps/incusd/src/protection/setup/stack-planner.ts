/** What `incus protection enable STACK` and `disable STACK` change beside the replicas: the keys of the stack, and its backups. */
import { invalid, notFound } from '@incus/base/fault.js';
import { because } from '@incus/base/refusal.js';
import { coded } from '@incus/base/standard-refusal.js';
import type { ProtectionPost } from '@incus/api/cluster/protection-setup.js';
import { STACK_SET_PREFIX } from '@incus/api/server/stack.js';
import { STACK_POLICY } from '@incus/api/server/stack-policy.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { quote } from '@incus/api/values/go-text.js';
import { listBackupRepositories, isGiven } from '@incus/db/repositories/backups/backup-repositories.repository.js';
import { expand, type InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import { policyOf } from '@incus/db/repositories/stacks/stack-policy.repository.js';
import { findStack } from '@incus/db/repositories/stacks/stacks.repository.js';
import type { View } from '@incus/db/store/store.js';
import { type Caller, link } from '../../core/access/caller.js';
import { configChanges } from '../../projects/stacks/differences.js';
import { mayRequest } from '../../projects/stacks/request-rights.js';
import { servicesOf } from '../../projects/stacks/stack-services.js';
import { isTimed } from '../../storage/snapshots/snapshot-schedule.js';
import { holdsStack } from '../backups/core/set-members.js';
import { type Change, formerValues, keysText, NOTHING, type Planned } from './changes.js';

const USUAL_SCHEDULE = '@daily';

export interface PlannedStack {
  readonly project: string;
  readonly name: string;
  readonly policy: ConfigMap;
  /** In the order in which they start. */
  readonly services: readonly InstanceRecord[];
}

/** @throws Fault `not-found` */
export function plannedStack(view: View, caller: Caller, name: string): PlannedStack {
  const { project } = caller;
  const record = findStack(view, project, STACK_SET_PREFIX + name);
  const services = servicesOf(view, project, STACK_SET_PREFIX + name, record?.written ?? {});
  if (!services.some(({ object }) => mayRequest(view, caller, 'GET', object)))
    throw notFound(`Stack ${quote(name)} not found, or it is down`, coded('missing stack'));
  return { project, name, policy: policyOf(view, record?.id ?? 0), services: services.map(({ instance }) => instance) };
}

/** @param wanted An empty value unsets its key. @returns Nothing if the stack has these values. */
export function policyChange(text: string, { project, name, policy }: PlannedStack, wanted: ConfigMap): Change[] {
  const keys = configChanges(policy, { ...policy, ...wanted });
  if (Object.keys(keys).length === 0) return [];
  const url = link(project, 'x-stacks', name);
  const before = formerValues(keys, policy);
  const unset = Object.keys(keys).filter((key) => keys[key] === '');
  const change: Change = {
    text: `${text} (${unset.length > 0 ? `unset ${unset.join(' and ')}` : keysText(keys)})`,
    record: { project, stack: name, before, after: keys },
    make: (requests) => requests.send('PATCH', url, { body: { config: keys } }),
    undo: (requests) => requests.send('PATCH', url, { body: { config: before } }),
  };
  return [change];
}

/** @param isRequired Nothing else would protect the stack. @throws Fault `invalid` */
export function planBackups(
  view: View,
  stack: PlannedStack,
  post: ProtectionPost,
  { isRequired }: { readonly isRequired: boolean },
): Planned {
  if (post.no_backups) return NOTHING;
  const named = stack.services.map(({ expandedConfig }) => expandedConfig).filter((config) => config['backups.repository']);
  const present = named.find(timedOf) ?? named[0];
  const usable = listBackupRepositories(view)
    .map(({ name }) => name)
    .filter((name) => isGiven(view, stack.project, name));
  const repository = post.repository || stack.policy['backups.repository'] || present?.['backups.repository'] || onlyOf(usable);
  if (repository === undefined) {
    const lack = 'The project has no backup repository. Run "incus backup repository create", or ask an administrator for one';
    if (isRequired || post.schedule) throw invalid(lack);
    return { changes: [], notes: [`The stack gets no backups. ${lack}, and repeat this command`] };
  }
  if (!usable.includes(repository)) throw invalid(`The project has no backup repository ${quote(repository)}`);
  const schedule = post.schedule || timedOf(stack.policy) || timedOf(present) || USUAL_SCHEDULE;
  const keys = { 'backups.repository': repository, 'backups.schedule': schedule };
  if (isTimed(schedule)) requireOneScheduled(stack, repository);
  const isWhole = stack.services.some(holdsStack);
  return {
    changes: policyChange(`Back up stack ${quote(stack.name)} to ${quote(repository)}`, stack, keys),
    notes: isWhole ? [] : ['No service has backups.volumes=stack, so no backup holds the whole stack. Apply its Compose file again'],
  };
}

const timedOf = ({ 'backups.schedule': schedule = '' }: ConfigMap = {}): string => (isTimed(schedule) ? schedule : '');

/** The keys of a service override those of its stack. @throws Fault `invalid` if they would leave the stack without backups */
function requireOneScheduled({ services }: PlannedStack, repository: string): void {
  const overrides = services.map(({ name, config, profileContents }) => {
    const own = config['backups.repository'] ?? repository;
    if ('backups.schedule' in config) return timedOf(config) ? undefined : { name, key: 'backups.schedule' };
    return own === repository || timedOf(expand({ config, devices: {} }, profileContents).config)
      ? undefined
      : { name, key: 'backups.repository' };
  });
  const [first] = overrides;
  if (first === undefined || overrides.includes(undefined)) return;
  throw invalid(
    `The stack would get no backups, because the keys of its services override its own. Unset ${first.key} of instance ${quote(first.name)}`,
    because('choice-required', '', { label: 'Protect it without backups', flag: '--no-backups' }),
  );
}

function onlyOf(repositories: readonly string[]): string | undefined {
  if (repositories.length <= 1) return repositories[0];
  throw invalid(
    `The project has several backup repositories: ${repositories.join(', ')}`,
    because(
      'choice-required',
      '',
      { label: 'Choose one', flag: '--repository NAME' },
      { label: 'Protect it without backups', flag: '--no-backups' },
    ),
  );
}

/** Backups stay, because they are what is left after a mistake. */
export function planWithoutReplicas(stack: PlannedStack): Planned {
  const keys = Object.fromEntries(STACK_POLICY.replication.map((key) => [key, '']));
  const staying = `Its backups go on. "incus stack unset ${stack.name} backups.schedule" ends them`;
  return {
    changes: policyChange(`Delete the replicas of stack ${quote(stack.name)}`, stack, keys),
    notes: stack.policy['backups.schedule'] === undefined ? [] : [staying],
  };
}
