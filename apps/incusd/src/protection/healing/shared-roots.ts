import { idsByName } from '@incus/db/repositories/instances/instance-ids.js';
import { type InstanceRecord, listInstancesByIds, listInstancesOfMember } from '@incus/db/repositories/instances/instances.repository.js';
import { listStoragePools } from '@incus/db/repositories/storage/storage-pools.repository.js';
import type { View } from '@incus/db/store/store.js';
import { isSharedPool } from '@incus/drivers/storage/registry.js';
import type { SlicedRead } from '../../core/sliced-read.js';
import { rootPool } from '../../instances/core/device-selectors.js';

const sharedPools = (view: View, nodeId: number): ReadonlySet<string> =>
  new Set(listStoragePools(view, nodeId).flatMap((pool) => (isSharedPool(pool) ? [pool.name] : [])));

/** The IDs of a member's instances whose root volumes other members see, too. */
export function sharedInstances(view: View, nodeId: number): ReadonlySet<number> {
  const pools = sharedPools(view, nodeId);
  const instances = pools.size === 0 ? [] : listInstancesOfMember(view, nodeId);
  return new Set(instances.filter((instance) => pools.has(rootPool(instance.expandedDevices))).map((instance) => instance.id));
}

/** The same instances, by project and name. */
export function readSharedInstances(read: SlicedRead, nodeId: number): Promise<InstanceRecord[]> {
  const pools = read.now((view) => sharedPools(view, nodeId));
  const ids = pools.size === 0 ? [] : read.now((view) => idsByName(view, nodeId));
  return read.collect(ids, (view, slice) =>
    listInstancesByIds(view, slice).filter((instance) => instance.nodeId === nodeId && pools.has(rootPool(instance.expandedDevices))),
  );
}
