import { quote } from '@incus/api/values/go-text.js';
import { findInheritance, inheritCopy, type Switch } from '@incus/db/repositories/replication/failovers.repository.js';
import { patchInstanceConfig } from '@incus/db/repositories/instances/instances.repository.js';
import type { NodeRecord } from '@incus/db/repositories/cluster/nodes.repository.js';
import { planReplication, replicatedInstances, type ReplicationPlan } from '@incus/db/repositories/replication/replication-plans.js';
import type { Tx, View } from '@incus/db/store/store.js';
import { isSharedPool } from '@incus/drivers/storage/registry.js';

/**
 * A forced removal deletes the instances of a member, and with them their copies, which may be all that is left of them. So each
 * instance with a copy goes to its newest one. It stays stopped, because the removed member may still be running it.
 * @returns A notice for each.
 */
export async function inheritCopies(tx: Tx, node: NodeRecord, change: Pick<Switch, 'at' | 'key'>): Promise<string[]> {
  const notices: string[] = [];
  for (const plan of plansOn(tx, node)) {
    const { instance } = plan;
    const subject = `Instance ${quote(instance.name)} in project ${quote(instance.project)}`;
    const inheritance = findInheritance(tx, plan);
    if (inheritance === undefined) {
      notices.push(`${subject} had no usable copy, and was deleted`);
      continue;
    }
    const { to, takenAt } = await inheritCopy(tx, { ...change, plan }, inheritance);
    patchInstanceConfig(tx, instance.id, { 'volatile.last_state.power': 'STOPPED' });
    notices.push(`${subject} is now on ${quote(to)}, as it was at ${takenAt}. Start it when you are sure that ${quote(node.name)} is off`);
    for (const { name, pool } of inheritance.missing)
      notices.push(`${subject} has lost its disk of volume ${quote(name)} in pool ${quote(pool)}, which did not come with its copy`);
  }
  return notices;
}

/** Call before the first step of a removal. @throws Fault `conflict` that names what is in the way of a copy */
export function requireInheritable(view: View, node: NodeRecord): void {
  for (const plan of plansOn(view, node)) findInheritance(view, plan);
}

const plansOn = (view: View, node: NodeRecord): ReplicationPlan[] =>
  replicatedInstances(view, node.id)
    .map((instance) => planReplication(view, instance, isSharedPool))
    .filter(({ volumes }) => volumes.length > 0);
