import { Fault } from '@incus/base/fault.js';
import type { Instance } from '@incus/api/instances/instance.js';
import { isRestrictedProject } from '@incus/api/projects/project-restrictions.js';
import type { BackupConfig } from '@incus/drivers/documents/backup-index.js';
import { ZERO_TIME } from '@incus/api/values/envelope.js';
import { snapshotCounts } from '@incus/db/repositories/instances/instance-descriptions.repository.js';
import { listInstanceSnapshots } from '@incus/db/repositories/instances/instance-snapshots.repository.js';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import { getProject } from '@incus/db/repositories/projects/projects.repository.js';
import { getStoragePool } from '@incus/db/repositories/storage/storage-pools.repository.js';
import { listVolumeSnapshots } from '@incus/db/repositories/storage/storage-volume-snapshots.repository.js';
import { getStorageVolume } from '@incus/db/repositories/storage/storage-volumes.repository.js';
import type { View } from '@incus/db/store/store.js';
import type { InstanceVolume } from '../../storage/instance-volumes/instance-volumes.port.js';
import { renderSnapshot } from './snapshot-render.js';

/**
 * An instance with inconsistent snapshot rows could not be recovered from its `backup.yaml`.
 * @throws Fault `internal`
 */
export function requireDescribable(view: View, { id }: Pick<InstanceRecord, 'id'>): void {
  const { instanceSnapshots, volumeSnapshots } = snapshotCounts(view, id);
  if (instanceSnapshots === volumeSnapshots) return;
  const differs = "Instance snapshot record count doesn't match instance snapshot volume record count";
  throw new Fault('internal', `Failed to create instance backup file: ${differs}`, { instanceSnapshots, volumeSnapshots });
}

/** Everything needed to recreate the instance from its files, in the format of Incus backups. */
export function describeForBackup(
  view: View,
  subject: {
    readonly record: InstanceRecord;
    readonly rendered: Instance;
    readonly volume: InstanceVolume;
    readonly withSnapshots: boolean;
    readonly memberId: number;
    /** For the recovery of the pool. Its configuration is for administrators, so exports and migrations go without it. */
    readonly staysInPool?: boolean;
  },
): BackupConfig {
  const { record, rendered, withSnapshots } = subject;
  const pool = getStoragePool(view, subject.memberId, subject.volume.pool);
  const volume = getStorageVolume(view, subject.volume);
  const snapshots = withSnapshots ? listInstanceSnapshots(view, record.id) : [];
  const names = new Set(snapshots.map(({ name }) => name));
  const volumeSnapshots = listVolumeSnapshots(view, volume.id).filter(({ name }) => names.has(name));
  // The streams of optimized exports and migrations have every file of the volume, so a tenant would get it.
  const hasPoolConfig = subject.staysInPool === true && !isRestrictedProject(getProject(view, record.project).config);
  return {
    container: rendered,
    snapshots: snapshots.map((snapshot) => renderSnapshot(record, snapshot, undefined)),
    pool: {
      config: hasPoolConfig ? pool.config : {},
      description: pool.description,
      name: pool.name,
      driver: pool.driver,
      // `used_by` is not part of a backup.
      used_by: [],
      status: pool.status,
      locations: [...pool.locations],
    },
    profiles: record.profileContents.map(({ name, project, description, config, devices }) => ({
      config,
      description,
      devices,
      name,
      used_by: [],
      project,
    })),
    volume: {
      config: volume.config,
      description: volume.description,
      name: volume.name,
      type: volume.type,
      used_by: [],
      location: volume.location,
      content_type: volume.contentType,
      project: volume.project,
      created_at: volume.createdAt,
    },
    volume_snapshots: volumeSnapshots.map((snapshot) => ({
      description: snapshot.description,
      expires_at: snapshot.expiresAt ?? ZERO_TIME,
      name: snapshot.name,
      config: snapshot.config,
      content_type: volume.contentType,
      created_at: snapshot.createdAt,
    })),
  };
}
