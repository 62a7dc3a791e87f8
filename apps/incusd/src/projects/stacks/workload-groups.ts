/** The part of a workload that has to be on one member, and so moves and fails over as one (decision 101). */
import { Fault } from '@incus/base/fault.js';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import type { View } from '@incus/db/store/store.types.js';
import { canHaveCarrier } from '@incus/db/repositories/replication/shared-volumes.js';
import { labelledOf } from '@incus/scheduler/layout.js';
import { type Caller, link } from '../../core/access/caller.js';
import { isUnlimited } from '../../core/access/authorizer.js';
import { type Mount, mountsOf, workloadOf } from './workloads.js';
import { demandRequest } from './request-rights.js';
import { stackNameOf } from './stack-services.js';

const volumeTies = (view: View, mounts: readonly Mount[]): string[] =>
  mounts.flatMap(({ volume }) => (volume !== undefined && canHaveCarrier(view, volume) ? `volume/${volume.id}` : []));

function stackTies(view: View, instance: InstanceRecord): string[] {
  const { project, name, expandedConfig } = instance;
  const rule = labelledOf(project, name, expandedConfig)?.rule;
  const set = rule?.policy === 'together' && rule.isRequired && rule.scope === 'member' ? stackNameOf(view, instance) : undefined;
  return set === undefined ? [] : [`stack/${project}/${set}/${rule?.label}`];
}

function connected(view: View, first: InstanceRecord, tiesOf: (instance: InstanceRecord) => string[]): InstanceRecord[] {
  const ties = new Set(tiesOf(first));
  if (ties.size === 0) return [first];
  const near = workloadOf(view, first)
    .instances.filter(({ nodeId }) => nodeId === first.nodeId)
    .map((instance) => ({ instance, own: tiesOf(instance) }));
  // The loop also visits those that it adds.
  for (const tie of ties) for (const more of near.flatMap(({ own }) => (own.includes(tie) ? own : []))) ties.add(more);
  return near.flatMap(({ instance, own }) => (own.some((tie) => ties.has(tie)) ? instance : []));
}

/** The instance, and those that local volumes tie to it. */
export const volumeGroupOf = (view: View, first: InstanceRecord): InstanceRecord[] =>
  connected(view, first, (instance) => volumeTies(view, mountsOf(view, instance)));

/** The same with the services that its stack keeps on its member, in the order in which they start. */
export const groupOf = (view: View, first: InstanceRecord): InstanceRecord[] =>
  connected(view, first, (instance) => [...volumeTies(view, mountsOf(view, instance)), ...stackTies(view, instance)]);

/** Puts each item into one group. @param idsWith The IDs of an item's group, in their order. */
export function inGroups<Item extends { readonly instance: { readonly id: number } }>(
  items: readonly Item[],
  idsWith: (item: Item) => readonly number[],
): Item[][] {
  const left = new Map(items.map((item) => [item.instance.id, item]));
  const groups: Item[][] = [];
  for (const [id, item] of left) {
    const group = [...new Set([...idsWith(item), id])].flatMap((one) => left.get(one) ?? []);
    for (const { instance } of group) left.delete(instance.id);
    groups.push(group);
  }
  return groups;
}

export const idsOf = (instances: readonly { readonly id: number }[]): number[] => instances.map(({ id }) => id);

/** @throws Fault `forbidden` unless the caller may move each of them */
export function demandMoves(view: View, caller: Caller, instances: readonly InstanceRecord[]): void {
  for (const { project, name } of instances) {
    if (project !== caller.project && !isUnlimited(caller))
      throw new Fault('forbidden', 'An instance of a different project shares a volume, and would have to move too. Ask an administrator');
    demandRequest(view, { ...caller, project }, 'POST', link(project, 'instances', name));
  }
}
