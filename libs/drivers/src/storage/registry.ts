import type { PoolAbilities } from '@incus/api/server/drivers.js';
import { BTRFS } from './btrfs/btrfs.driver.js';
import { CEPHFS } from './cephfs/cephfs.driver.js';
import { CEPHOBJECT } from './cephobject/cephobject.driver.js';
import type { PoolSpec } from './contract/specs.js';
import { DIR } from './dir/dir.driver.js';
import type { DriverOptions, StorageDriver, StorageDriverDefinition } from './driver.js';
import { LVM } from './lvm/lvm.driver.js';
import { LVMCLUSTER } from './lvmcluster/lvmcluster.driver.js';
import { CEPH } from './rbd/rbd.driver.js';
import { ZFS } from './zfs/zfs.driver.js';

/** Every storage driver by its name, in the order in which the API and `incus admin doctor` list them. */
export const STORAGE_DRIVERS = new Map<string, StorageDriverDefinition>(
  [DIR, BTRFS, LVM, LVMCLUSTER, ZFS, CEPH, CEPHFS, CEPHOBJECT].map((one) => [one.name, one]),
);

/** The drivers that are usable on this host. */
export async function loadStorageDrivers(options: DriverOptions): Promise<StorageDriver[]> {
  const loaded = await Promise.all([...STORAGE_DRIVERS.values()].map((definition) => definition.load(options)));
  return loaded.filter((driver) => driver !== undefined);
}

/** False for a pool that holds only buckets. */
export const holdsVolumes = ({ driver }: Pick<PoolSpec, 'driver'>): boolean => STORAGE_DRIVERS.get(driver)?.gateway === undefined;

/** Whether all members see the same volumes in a pool. Works for a pool that is unusable on this host. */
export const isSharedPool = ({ driver, config }: Pick<PoolSpec, 'driver' | 'config'>): boolean =>
  STORAGE_DRIVERS.get(driver)?.capabilities(config).shared === true;

/** Whether a pool is shared, and each of its volumes can be used on one member at a time. */
export const isExclusivePool = ({ driver, config }: Pick<PoolSpec, 'driver' | 'config'>): boolean =>
  STORAGE_DRIVERS.get(driver)?.capabilities(config).exclusive === true;

/** Whether a pool is exclusive, and no member can take a volume from a host that still runs. Its holder has to let go. */
export const needsSurrender = (pool: Pick<PoolSpec, 'driver' | 'config'>): boolean =>
  isExclusivePool(pool) && STORAGE_DRIVERS.get(pool.driver)?.capabilities(pool.config).fences !== true;

/** What clients may offer for a pool. */
export function abilitiesOf(pool: Pick<PoolSpec, 'driver' | 'config'>): PoolAbilities {
  const [shared, volumes] = [isSharedPool(pool), holdsVolumes(pool)];
  const instances = volumes && STORAGE_DRIVERS.get(pool.driver)?.capabilities(pool.config).onlyFileVolumes !== true;
  return { shared, instances, volumes, buckets: !volumes ? 'gateway' : shared ? 'none' : 'daemon' };
}
