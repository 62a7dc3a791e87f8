import { ZERO_TIME } from '@incus/api/values/envelope.js';
import type { StorageVolumeBackup } from '@incus/api/storage/storage-volume.js';
import type { BackupRecord } from '@incus/db/repositories/storage/exports.repository.js';
import { listVolumeSnapshots } from '@incus/db/repositories/storage/storage-volume-snapshots.repository.js';
import type { StorageVolumeRecord } from '@incus/db/repositories/storage/storage-volumes.repository.js';
import type { View } from '@incus/db/store/store.js';
import type { VolumeBackupConfig } from '@incus/drivers/documents/backup-index.js';
import { renderVolumeSnapshot } from '../custom-volumes/volume-snapshot-render.js';

/** A backup as Incus shows it, fields in its order. */
export const renderVolumeExport = (backup: BackupRecord): StorageVolumeBackup => ({
  name: backup.name,
  created_at: backup.createdAt,
  expires_at: backup.expiresAt ?? ZERO_TIME,
  volume_only: backup.withoutSnapshots,
  optimized_storage: backup.optimizedStorage,
});

/** The description from which an import recreates the volume, in the format of Incus. */
export function describeVolume(view: View, volume: StorageVolumeRecord, withSnapshots: boolean): VolumeBackupConfig {
  const snapshots = withSnapshots ? listVolumeSnapshots(view, volume.id) : [];
  return {
    volume: {
      config: volume.config,
      description: volume.description,
      name: volume.name,
      type: volume.type,
      // A backup does not record the volume's users.
      used_by: [],
      location: volume.location,
      content_type: volume.contentType,
      project: volume.project,
      created_at: volume.createdAt,
    },
    volume_snapshots: snapshots.map((snapshot) => renderVolumeSnapshot(volume, snapshot)),
  };
}
