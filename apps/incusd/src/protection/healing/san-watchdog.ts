import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import { listStoragePools } from '@incus/db/repositories/storage/storage-pools.repository.js';
import type { View } from '@incus/db/store/store.js';
import { LVMCLUSTER } from '@incus/drivers/storage/lvmcluster/lvmcluster.driver.js';

export const NO_WATCHDOG =
  'Healing on a SAN needs the watchdog of sanlock. If "incus admin doctor" on its member misses that, turn it on and reboot';

export const sanPools = (view: View, nodeId: number): string[] =>
  listStoragePools(view, nodeId).flatMap((pool) => (pool.driver === LVMCLUSTER.name ? [pool.name] : []));

/** Only sanlock's watchdog keeps a host that has lost the disk from writing to such a volume after its lock has expired. */
export function usesSan(view: View, { nodeId, expandedDevices }: InstanceRecord): boolean {
  const pools = sanPools(view, nodeId);
  return Object.values(expandedDevices).some(({ type, pool = '' }) => type === 'disk' && pools.includes(pool));
}
