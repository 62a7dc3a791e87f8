import { Fault } from '@incus/base/fault.js';
import { requireUsableDiskSizes } from '@incus/api/instances/usable-sizes.js';
import type { StorageVolumePut, StorageVolumesPost } from '@incus/api/storage/storage-volume.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { requireShortLists } from '@incus/api/values/list-limits.js';
import { validateChanges } from '@incus/api/values/stored-values.js';
import { admitVolume } from '@incus/db/repositories/admission/admission.js';
import type { StorageVolumeRecord } from '@incus/db/repositories/storage/storage-volumes.repository.js';
import type { View } from '@incus/db/store/store.js';
import { withPoolPresets } from '@incus/drivers/storage/config/volume-config.js';
import type { StorageDriver } from '@incus/drivers/storage/driver.js';
import type { UsablePool } from '../core/usable-pool.js';
import { requestedContent } from './custom-volumes.js';
import type { PoolMounts } from '../pools/pool-mounts.js';
import { diskName } from '../core/volume-names.js';

/** @returns The configuration of an empty custom volume, with the presets of its pool. @throws Fault `invalid` */
export function newVolumeConfig({ driver, spec }: UsablePool, mounts: PoolMounts, post: StorageVolumesPost): ConfigMap {
  const contentType = requestedContent(post);
  const config = withPoolPresets(spec.config, 'custom', post.config, contentType);
  requireShortLists([config]);
  mounts.requireKnownToMembers(post.config);
  requireUsableDiskSizes(post.config);
  const presets = withPoolPresets(spec.config, 'custom', {}, contentType);
  validateChanges(config, presets, (judged) => driver.volumes.validate('custom', judged, post.name, contentType));
  return config;
}

/** @throws Fault */
export function checkVolumeChange(
  view: View,
  { driver, mounts }: { readonly driver: StorageDriver; readonly mounts: PoolMounts },
  volume: StorageVolumeRecord,
  put: Pick<StorageVolumePut, 'config'>,
): void {
  requireShortLists([put.config], [volume.config]);
  mounts.requireKnownToMembers(put.config, volume.config);
  requireUsableDiskSizes(put.config, volume.config);
  validateChanges(put.config, volume.config, (config) =>
    driver.volumes.validate(volume.type, config, diskName(volume), volume.contentType),
  );
  if (volume.type === 'custom' && volume.contentType === 'iso' && !isSameConfig(volume.config, put.config))
    throw new Fault('internal', 'Custom ISO volume config cannot be changed');
  // Before the driver acts: a disk that has grown cannot shrink again.
  admitVolume(view, { ...volume, config: put.config }, volume);
}

function isSameConfig(a: ConfigMap, b: ConfigMap): boolean {
  const keys = new Set([...Object.keys(a), ...Object.keys(b)]);
  return [...keys].every((key) => (a[key] ?? '') === (b[key] ?? ''));
}
