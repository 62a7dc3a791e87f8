import { notImplemented } from '@incus/base/fault.js';
import type { VolumeContentType } from '@incus/db/repositories/storage-volumes.repository.js';
import type { StorageDriver } from '@incus/drivers/storage/driver.js';
import { diskType, isTransferable, type TransferableVolumes, type TransferType } from '@incus/drivers/storage/transport/volume-transfer.js';
import type { UsablePool } from '../../volumes/usable-pool.js';

/** @throws Fault `not-implemented` for pools whose volumes cannot travel */
export function transferOf({ driver }: UsablePool): StorageDriver & TransferableVolumes {
  if (!isTransferable(driver)) throw notImplemented(`migration of volumes of driver ${driver.name}`);
  return driver;
}

/** Custom volumes go as ZFS streams, or else file by file, and disks and ISO images as they are. */
export const travelTypes = (pool: UsablePool, content: VolumeContentType): readonly TransferType[] =>
  transferOf(pool)
    .transferTypes(pool.spec)
    .filter((type) => type.method !== 'btrfs')
    .map((type) => (content === 'filesystem' || type.method !== 'rsync' ? type : diskType(type)));
