import type { StorageVolumeRecord } from '@incus/db/repositories/storage/storage-volumes.repository.js';

/** Our LVM driver takes a disk whose name ends in `.iso` for an ISO volume, and would not find the logical volume `NAME.iso.block`. */
export const looksLikeIso = ({ type, contentType, name }: Pick<StorageVolumeRecord, 'type' | 'contentType' | 'name'>): boolean =>
  type === 'custom' && contentType === 'block' && name.endsWith('.iso');
