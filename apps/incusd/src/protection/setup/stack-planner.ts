/** What `incus protection enable STACK` and `disable STACK` change beside the replicas: the keys of the stack. */
import { notFound } from '@incus/base/fault.js';
import { coded } from '@incus/base/standard-refusal.js';
import { STACK_SET_PREFIX } from '@incus/api/server/stack.js';
import { STACK_POLICY } from '@incus/api/server/stack-policy.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { quote } from '@incus/api/values/go-text.js';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import { policyOf } from '@incus/db/repositories/stacks/stack-policy.repository.js';
import { findStack } from '@incus/db/repositories/stacks/stacks.repository.js';
import type { View } from '@incus/db/store/store.js';
import { type Caller, link } from '../../core/access/caller.js';
import { configChanges } from '../../projects/stacks/differences.js';
import { mayRequest } from '../../projects/stacks/request-rights.js';
import { servicesOf } from '../../projects/stacks/stack-services.js';
import { type Change, formerValues, keysText, type Planned } from './changes.js';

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

/** Backups stay, because they are what is left after a mistake. */
export function planWithoutReplicas(stack: PlannedStack): Planned {
  const keys = Object.fromEntries(STACK_POLICY.replication.map((key) => [key, '']));
  const staying = `Its backups go on. "incus stack unset ${stack.name} backups.schedule" ends them`;
  return {
    changes: policyChange(`Delete the replicas of stack ${quote(stack.name)}`, stack, keys),
    notes: stack.policy['backups.schedule'] === undefined ? [] : [staying],
  };
}
