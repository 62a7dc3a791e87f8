import { Inject, Injectable } from '@nestjs/common';
import { listInstanceSnapshotNames } from '@incus/db/repositories/instances/instance-snapshots.repository.js';
import { listVolumeSnapshots } from '@incus/db/repositories/storage/storage-volume-snapshots.repository.js';
import { findStorageVolume, type StorageVolumeRecord } from '@incus/db/repositories/storage/storage-volumes.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { StoreOf } from '../../core/store.port.js';
import type { ForeignObjects } from '../core/foreign-objects.port.js';
import { PoolMounts } from './pool-mounts.js';
import { refOf, volumeType } from '../core/volume-names.js';
import { Journal } from '../../core/changes/journal.js';

@Injectable()
export class ForeignObjectsService implements ForeignObjects {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(Journal) private readonly journal: Journal,
    @Inject(PoolMounts) private readonly mounts: PoolMounts,
  ) {}

  async check(...[{ pool, project, name, type }, { snapshot, ...change }]: Parameters<ForeignObjects['check']>): Promise<void> {
    // The change itself reports a pool that is unavailable, or a volume that is missing.
    if (!this.mounts.isUsable(pool)) return;
    const key = { pool, project, name, type: volumeType(type) };
    const row = this.store.readNow((view) => findStorageVolume(view, { ...key, nodeId: this.mounts.memberId(view) }));
    if (row === undefined) return;
    const { driver, spec } = this.mounts.usable(pool);
    const target = snapshot === undefined ? refOf(row) : { ...refOf(row), snapshot };
    await driver.volumes.checkForeignObjects(spec, target, { ...change, storedSnapshots: this.snapshotsOf(row) });
  }

  /** The snapshots in the database, and those that an interrupted change left behind. */
  private snapshotsOf({ id, pool, project, name, type }: StorageVolumeRecord): Set<string> {
    const stored = this.store.readNow((view) => [
      ...listVolumeSnapshots(view, id).map((snapshot) => snapshot.name),
      ...(type === 'custom' ? [] : listInstanceSnapshotNames(view, project, name)),
    ]);
    const journaled = this.journal
      .list('instance-snapshot', 'instance-snapshot-rename', 'volume-snapshot', 'volume-snapshot-rename')
      .filter(({ volume }) => volume.pool === pool && volume.project === project && volume.name === name);
    return new Set([
      ...stored,
      ...journaled.flatMap((record) => ('newName' in record ? [record.snapshot, record.newName] : [record.snapshot])),
    ]);
  }
}
