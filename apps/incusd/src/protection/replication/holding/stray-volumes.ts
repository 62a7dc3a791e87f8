import { Inject, Injectable } from '@nestjs/common';
import { conflict, publicMessageOf } from '@incus/base/fault.js';
import { quote } from '@incus/api/values/go-text.js';
import { listServers } from '@incus/db/repositories/cluster/nodes.repository.js';
import type { ReplicaRecord } from '@incus/db/repositories/replication/replicas.repository.js';
import { findStorageVolume } from '@incus/db/repositories/storage/storage-volume-rows.js';
import { findVolumeSnapshot, insertRescuedVolumeSnapshot } from '@incus/db/repositories/storage/storage-volume-snapshots.repository.js';
import {
  findVolumeById,
  insertStorageVolume,
  type StorageVolumeRecord,
} from '@incus/db/repositories/storage/storage-volumes.repository.js';
import type { Store, View } from '@incus/db/store/store.js';
import { refOf, specOf } from '../../../storage/core/volume-names.js';
import { VolumeLocks } from '../../../storage/custom-volumes/volume-locks.js';
import { StoreOf } from '../../../core/store.port.js';
import { WarningsService } from '../../../core/warnings/warnings.service.js';
import { DIVERGED, failoverName, type VolumeTrees } from '../core/volume-trees.js';

/** A move may have given the volume a new row. */
const successorOf = (view: View, { volume }: VolumeTrees): StorageVolumeRecord | undefined =>
  findVolumeById(view, volume.id) ?? listServers(view).flatMap(({ id }) => findStorageVolume(view, { ...volume, nodeId: id }) ?? [])[0];

/** Keeps what this member had of a custom volume that has outlived or left its instance since the failover, as a new volume here. */
@Injectable()
export class StrayVolumes {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(VolumeLocks) private readonly locks: VolumeLocks,
    @Inject(WarningsService) private readonly warnings: WarningsService,
  ) {}

  /**
   * Must be called while holding the row's lock, for a volume with a diverged tree or left snapshots. Safe to repeat. @returns false if the volume is
   * deleted
   */
  async keep(row: ReplicaRecord, trees: VolumeTrees): Promise<boolean> {
    const current = trees.volume.type === 'custom' ? this.store.readNow((view) => successorOf(view, trees)) : undefined;
    if (current === undefined) return false;
    const name = `${current.name}-${failoverName(row.since)}`;
    const warn = (outcome: string): void =>
      this.warnings.report({
        kind: 'failedOver',
        isRetried: true,
        message: `What this member had of volume ${quote(current.name)} when it was lost ${outcome}`,
        entity: { type: 'storageVolume', id: current.id },
      });
    try {
      await this.create(row, trees, current, name);
    } catch (error) {
      warn(`is not saved yet: ${publicMessageOf(error)}. Deleting the volume discards it`);
      throw error;
    }
    warn(`is now the volume ${quote(name)} in pool ${quote(trees.volume.pool)}. Delete that when you no longer need it`);
    return true;
  }

  /** The row comes first: the tree stays until the last step, so the next attempt finishes the work. */
  private create(row: ReplicaRecord, trees: VolumeTrees, current: StorageVolumeRecord, name: string): Promise<void> {
    const { nodeId, since } = row;
    const { driver, replicas, pool, volume } = trees;
    const key = { pool: volume.pool, project: current.project, type: 'custom', name, nodeId } as const;
    const description = `What this member had of volume ${quote(current.name)} at the failover of ${since}`;
    const config = Object.fromEntries(Object.entries(current.config).filter(([one]) => !/^(snapshots|backups)\./.test(one)));
    return this.locks.run(key, async () => {
      const isOnDisk = await driver.volumes.exists(pool, refOf({ ...volume, ...key }));
      const kept = await this.store.transaction(async (tx) => {
        if (!isOnDisk && findStorageVolume(tx, key) === undefined)
          await insertStorageVolume(tx, { ...key, contentType: volume.contentType, description, createdAt: since, config });
        return findStorageVolume(tx, key);
      });
      if (kept?.description !== description) throw conflict(`Pool ${quote(key.pool)} already has a volume ${quote(name)}. Rename it`);
      if (!isOnDisk) await replicas.promote(pool, trees.tree(DIVERGED), specOf(kept));
      for (const { name: snapshot, left, tree } of await trees.leftSnapshots(row)) {
        await this.store.transaction(async (tx) => {
          if (findVolumeSnapshot(tx, kept.id, snapshot) === undefined)
            await insertRescuedVolumeSnapshot(tx, { ...left.ofVolume, volumeId: kept.id });
        });
        await replicas.promoteSnapshot(pool, tree, { ...refOf(kept), snapshot });
      }
    });
  }
}
