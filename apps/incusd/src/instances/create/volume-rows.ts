import { insertVolumeSnapshot } from '@incus/db/repositories/storage/storage-volume-snapshots.repository.js';
import { getStorageVolume, insertStorageVolume } from '@incus/db/repositories/storage/storage-volumes.repository.js';
import type { Tx } from '@incus/db/store/store.js';
import { INSTANCE_TYPES } from '@incus/drivers/instance/instance-types.js';
import type { DescribedVolume } from '../../storage/migration/migration-index.js';
import type { NewInstancePlan } from './new-instance-planner.js';

interface VolumeRow extends Pick<DescribedVolume, 'description' | 'config'> {
  readonly createdAt: string;
}

/** A volume and its snapshots as a backup or a different server describes them. */
export interface VolumeRows {
  readonly volume: VolumeRow;
  readonly snapshots: readonly (VolumeRow & { readonly name: string })[];
}

export async function insertVolumeRows(tx: Tx, { instance, volume }: NewInstancePlan, rows: VolumeRows): Promise<void> {
  const contentType = INSTANCE_TYPES[instance.type].volumeContent;
  await insertStorageVolume(tx, { ...volume, nodeId: instance.nodeId, contentType, ...rows.volume });
  const { id: volumeId } = getStorageVolume(tx, volume);
  for (const snapshot of rows.snapshots) await insertVolumeSnapshot(tx, { volumeId, ...snapshot, expiresAt: undefined });
}
