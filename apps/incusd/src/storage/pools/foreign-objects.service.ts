import { Inject, Injectable } from '@nestjs/common';
import type { LocalStore, VolumeIntent } from '@incus/db/local/local-store.js';
import { listInstanceSnapshotNames } from '@incus/db/repositories/instances/instance-snapshots.repository.js';
import { listVolumeSnapshots } from '@incus/db/repositories/storage/storage-volume-snapshots.repository.js';
import { findStorageVolume, type StorageVolumeRecord } from '@incus/db/repositories/storage/storage-volumes.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { LocalStoreOf, StoreOf } from '../../store.port.js';
import type { ForeignObjects } from '../core/foreign-objects.port.js';
import { PoolMounts } from './pool-mounts.js';
import { refOf, volumeType } from '../core/volume-names.js';

@Injectable()
export class ForeignObjectsService implements ForeignObjects {
  constructor(
    @StoreOf private readonly store: Store,
    @LocalStoreOf private readonly local: LocalStore,
    @Inject(PoolMounts) private readonly mounts: PoolMounts,
  ) {}

  async check({ pool, project, name, type }: VolumeIntent, { snapshot, ...change }: Parameters<ForeignObjects['check']>[1]): Promise<void> {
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
    const noted = this.local.volumeIntents().filter((one) => one.pool === pool && one.project === project && one.name === name);
    return new Set([...stored, ...noted.flatMap(({ snapshot, value }) => [snapshot, value])]);
  }
}
