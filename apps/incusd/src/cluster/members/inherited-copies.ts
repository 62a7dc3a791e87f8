import { quote } from '@incus/api/values/go-text.js';
import { inheritCopy, type Switch } from '@incus/db/repositories/failovers.repository.js';
import { patchInstanceConfig } from '@incus/db/repositories/instances.repository.js';
import type { NodeRecord } from '@incus/db/repositories/nodes.repository.js';
import { completeCopies, planReplication, replicatedInstances, volumeObstacle } from '@incus/db/repositories/replication-plans.js';
import type { Tx } from '@incus/db/store/store.js';
import { isSharedPool } from '@incus/drivers/storage/registry.js';

/**
 * A forced removal deletes the instances of a member, and with them their copies, which may be all that is left of them. So each
 * instance with a copy goes to its newest one. It stays stopped, because the removed member may still be running it.
 * @returns A notice for each.
 */
export async function inheritCopies(tx: Tx, node: NodeRecord, change: Pick<Switch, 'at' | 'key'>): Promise<string[]> {
  const notices: string[] = [];
  for (const instance of replicatedInstances(tx, node.id)) {
    const plan = planReplication(tx, instance, isSharedPool);
    const copy = completeCopies(plan).find(({ nodeId }) => volumeObstacle(tx, plan, nodeId) === undefined);
    if (copy === undefined) continue;
    const { to, takenAt } = await inheritCopy(tx, { ...change, plan, toNodeId: copy.nodeId });
    patchInstanceConfig(tx, instance.id, { 'volatile.last_state.power': 'STOPPED' });
    notices.push(
      `Instance ${quote(instance.name)} in project ${quote(instance.project)} is now on ${quote(to)}, as it was at ${takenAt}. Start it when you are sure that ${quote(node.name)} is off`,
    );
  }
  return notices;
}
