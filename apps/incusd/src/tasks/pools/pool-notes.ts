/** What is different after a pool has been emptied, beside the place of the data. */
import { quote } from '@incus/api/values/go-text.js';
import { volumeDisks } from '@incus/db/repositories/admission/disk-volumes.js';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import { sharedDriverOf } from '@incus/db/repositories/storage/remote-volumes.js';
import type { View } from '@incus/db/store/store.js';
import { isSharedPool } from '@incus/drivers/storage/registry.js';
import { rootDisk } from '../../instances/core/device-selectors.js';
import type { SlicedRead } from '../../core/sliced-read.js';
import { fewOf, shown } from '../core/task.js';
import { type PoolContent, usersOf } from './pool-content.js';
import type { Pools } from './pool-obstacles.js';

/** No move and no failover takes a local volume along with a root disk in a shared pool. */
function becomesPinned(view: View, { from, to }: Pools, { expandedDevices }: InstanceRecord): boolean {
  const isMixed = (placeOf: (pool: string) => string): boolean => {
    const isShared = ({ pool = '' }): boolean => sharedDriverOf(view, placeOf(pool)) !== undefined;
    return isShared(rootDisk(expandedDevices)[1]) && volumeDisks(expandedDevices).some(([, disk]) => !isShared(disk));
  };
  return isMixed((pool) => (pool === from.name ? to.name : pool)) && !isMixed((pool) => pool);
}

async function failoverNotes(read: SlicedRead, pools: Pools, { instances, volumes }: PoolContent): Promise<string[]> {
  if (isSharedPool(pools.from) === isSharedPool(pools.to)) return [];
  const concerned = new Map([...instances, ...(await read.map(volumes, usersOf)).flat()].map((one) => [one.id, one]));
  const pinned = await read.collect([...concerned.values()], (view, slice) => slice.filter((one) => becomesPinned(view, pools, one)));
  const unreplicated = isSharedPool(pools.from) ? instances.filter(({ expandedConfig }) => !expandedConfig['replication.members']) : [];
  return [
    ...(unreplicated.length === 0
      ? []
      : [`In a local pool, ${fewOf(unreplicated.map(shown))} can fail over only with replicas. Run "incus protection enable" afterwards`]),
    ...(pinned.length === 0
      ? []
      : [
          `With a shared root disk and a local volume, ${fewOf(pinned.map(shown))} can neither move nor fail over. Move their other disks too`,
        ]),
  ];
}

export async function poolNotes(read: SlicedRead, pools: Pools, content: PoolContent): Promise<string[]> {
  const hasNamedData = content.volumes.length + content.buckets.length > 0;
  return [
    ...(await failoverNotes(read, pools, content)),
    `Change the files that name pool ${quote(pools.from.name)}, such as those of Compose and Terraform, to ${quote(pools.to.name)}`,
    ...(hasNamedData ? ['Terraform knows a volume or bucket by its pool: import those that it manages again'] : []),
  ];
}
