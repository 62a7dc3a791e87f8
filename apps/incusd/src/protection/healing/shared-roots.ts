import { listInstancesOfMember } from '@incus/db/repositories/instances/instances.repository.js';
import { listStoragePools } from '@incus/db/repositories/storage/storage-pools.repository.js';
import type { View } from '@incus/db/store/store.js';
import { isSharedPool } from '@incus/drivers/storage/registry.js';
import { rootPool } from '../../instances/core/device-selectors.js';

/** The IDs of a member's instances whose root volumes other members see, too. */
export function sharedInstances(view: View, nodeId: number): ReadonlySet<number> {
  const pools = new Set(listStoragePools(view, nodeId).flatMap((pool) => (isSharedPool(pool) ? [pool.name] : [])));
  const instances = pools.size === 0 ? [] : listInstancesOfMember(view, nodeId);
  return new Set(instances.filter((instance) => pools.has(rootPool(instance.expandedDevices))).map((instance) => instance.id));
}
