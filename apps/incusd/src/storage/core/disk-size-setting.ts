import type { ConfigMap } from '@incus/api/values/config-map.js';
import {
  getStorageVolume,
  type StorageVolumeRecord,
  updateStorageVolume,
} from '@incus/db/repositories/storage/storage-volumes.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { diskBytesIn, diskBytesOf, diskIn, holdsDisk, ROUNDING_BYTES } from '@incus/drivers/disk/disk-file.js';
import type { PoolSpec } from '@incus/drivers/storage/contract/specs.js';
import type { StorageDriver } from '@incus/drivers/storage/driver.js';
import { sizeOf } from '@incus/drivers/storage/config/volume-config.js';
import { refOf } from './volume-names.js';

/** The two ways to make a disk and its `size` agree. Disks never shrink, so the smaller of the two follows the other. */
export interface SizeFollowers {
  growDisk(): Promise<void>;
  raiseSetting(size: string): Promise<void>;
}

/** Without `size` a disk may have any size. @param directory Of the volume. */
export async function reconcileDiskSize(directory: string, config: ConfigMap, followers: SizeFollowers): Promise<void> {
  if (sizeOf(config) === undefined || !(await holdsDisk(directory))) return;
  const [bytes, wanted] = [await diskBytesIn(directory), diskBytesOf(config)];
  if (bytes < wanted) return followers.growDisk();
  const isFile = (await diskIn(directory))?.startsWith(directory) === true;
  // Pools round the size of a device up.
  if (bytes - wanted >= (isFile ? 1 : ROUNDING_BYTES))
    await followers.raiseSetting(bytes % 2 ** 20 === 0 ? `${bytes / 2 ** 20}MiB` : `${bytes}B`);
}

/** For a custom block volume after a restore or refresh. Call it while holding the volume's lock. */
export async function reconcileVolumeSize(
  store: Store,
  { driver, spec }: { readonly driver: StorageDriver; readonly spec: PoolSpec },
  key: Parameters<typeof getStorageVolume>[1],
): Promise<void> {
  const volume: StorageVolumeRecord = store.readNow((view) => getStorageVolume(view, key));
  if (volume.contentType !== 'block') return;
  const { id, description, config } = volume;
  await reconcileDiskSize(driver.volumes.path(spec, refOf(volume)), config, {
    growDisk: () => driver.volumes.setSize(spec, { ...refOf(volume), config: { size: String(diskBytesOf(config)) } }),
    raiseSetting: (size) => store.transaction((tx) => updateStorageVolume(tx, id, { description, config: { ...config, size } })),
  });
}
