import { Inject, Injectable } from '@nestjs/common';
import { findInstanceById } from '@incus/db/repositories/instances/instances.repository.js';
import { type StorageVolumeRecord, findStorageVolume } from '@incus/db/repositories/storage/storage-volume-rows.js';
import { findVolumeSnapshot } from '@incus/db/repositories/storage/storage-volume-snapshots.repository.js';
import type { Store, View } from '@incus/db/store/store.js';
import type { VolumeRef } from '@incus/drivers/storage/contract/specs.js';
import type { RecordHandlers } from '../../core/changes/record-handler.js';
import type { CustomVolume, Generation, JournalRecord, Place } from '../../core/changes/records.js';
import { StoreOf } from '../../core/store.port.js';
import { requireFreeName, type UsablePool } from '../core/usable-pool.js';
import { refOf, volumePlace } from '../core/volume-names.js';
import { ExportFiles } from '../exports/export-files.js';
import { PoolMounts } from '../pools/pool-mounts.js';
import { type SnapshotPlaces, snapshotHandler, snapshotRenameHandler } from '../snapshots/snapshot-handlers.js';
import { removeWithSnapshots } from './custom-volumes.js';
import { VolumeLocks } from './volume-locks.js';

export const VOLUME_RECORDS = ['volume-creation', 'volume-rename', 'volume-restore', 'volume-snapshot', 'volume-snapshot-rename'] as const;
type Kind = (typeof VOLUME_RECORDS)[number];

/** No instance has this ID. */
const UNDONE: Generation = { instanceId: 0, generation: 'undone' };

const keyOf = <Volume extends Place>(volume: Volume) => ({ ...volume, type: 'custom' }) as const;

/** Finishes and undoes the steps that change custom volumes and their snapshots. */
@Injectable()
export class VolumeHandlers {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(PoolMounts) private readonly mounts: PoolMounts,
    @Inject(ExportFiles) private readonly exports: ExportFiles,
    @Inject(VolumeLocks) private readonly locks: VolumeLocks,
  ) {}

  all(): RecordHandlers<Kind> {
    const lock = ({ volume }: JournalRecord<Kind>, work: () => Promise<void>): Promise<void> => this.locks.forRecovery(keyOf(volume), work);
    return {
      'volume-creation': {
        lock,
        requireFree: ({ volume }) => requireFreeName(this.mounts.usable(volume.pool), refOf(keyOf(volume))),
        isCommitted: (view, { volume }) => this.row(view, volume) !== undefined,
        undo: ({ volume }) => this.remove(volume),
      },
      'volume-rename': {
        lock,
        isCommitted: (view, { to }) => this.row(view, to) !== undefined,
        redo: ({ volume, to }) => this.rename(volume, { ...volume, ...to }),
        undo: ({ volume, to }) => this.rename({ ...volume, ...to }, volume, true),
        blocksUse: ({ volume, to }) => volume.pool === to.pool,
      },
      'volume-restore': {
        lock,
        isCommitted: (view, record) => this.isRestored(view, record),
        finish: ({ volume }) => this.inPool(volume, ({ driver, spec }, ref) => driver.volumes.finishRestore(spec, ref)),
        undo: ({ volume }) => this.inPool(volume, ({ driver, spec }, ref) => driver.volumes.undoRestore(spec, ref)),
        withOutcome: ({ kind, volume, decidedBy = UNDONE }, isCommitted) =>
          isCommitted ? { kind, volume } : { kind, volume, decidedBy: 'snapshot' in decidedBy ? UNDONE : decidedBy },
        blocksUse: ({ decidedBy }) => decidedBy !== undefined,
      },
      'volume-snapshot': { lock, ...snapshotHandler<'volume-snapshot'>(({ volume }) => this.snapshotsOf(volume)) },
      'volume-snapshot-rename': { lock, ...snapshotRenameHandler<'volume-snapshot-rename'>(({ volume }) => this.snapshotsOf(volume)) },
    };
  }

  private isRestored(view: View, { volume, decidedBy }: JournalRecord<'volume-restore'>): boolean {
    if (decidedBy === undefined) return true;
    if ('snapshot' in decidedBy) return (this.snapshotsOf(volume).idOf(view, decidedBy.snapshot) ?? 0) !== decidedBy.formerId;
    return findInstanceById(view, decidedBy.instanceId)?.config['volatile.uuid.generation'] === decidedBy.generation;
  }

  private async remove(volume: CustomVolume): Promise<void> {
    await this.exports.removeAll(volumePlace(keyOf(volume)));
    await removeWithSnapshots(this.mounts.usable(volume.pool), refOf(keyOf(volume)));
  }

  /** Between pools only the exports move: the data has records of its own. */
  private async rename(from: CustomVolume, to: CustomVolume, isUndo = false): Promise<void> {
    // After a commit, a new volume may have taken the former name.
    if (!isUndo && this.store.readNow((view) => this.row(view, from)) !== undefined) return;
    await this.exports.followIfFree(volumePlace(keyOf(from)), volumePlace(keyOf(to)));
    if (from.pool !== to.pool) return;
    const { driver, spec } = this.mounts.usable(from.pool);
    await driver.volumes.finishRename(spec, refOf(keyOf(from)), refOf(keyOf(to)));
  }

  private snapshotsOf(volume: CustomVolume): SnapshotPlaces {
    return {
      idOf: (view, name) => findVolumeSnapshot(view, this.row(view, volume)?.id ?? 0, name)?.id,
      isOnDisk: (name) => this.inPool(volume, async ({ driver, spec }, ref) => (await driver.snapshots.list(spec, ref)).includes(name)),
      rename: (snapshot, newName) =>
        this.inPool(volume, ({ driver, spec }, ref) => driver.snapshots.rename(spec, { ...ref, snapshot }, newName)),
      delete: (snapshot) => this.inPool(volume, ({ driver, spec }, ref) => driver.snapshots.delete(spec, { ...ref, snapshot })),
    };
  }

  private async inPool<T>(volume: CustomVolume, work: (pool: UsablePool, ref: VolumeRef) => Promise<T>): Promise<T> {
    return work(this.mounts.usable(volume.pool), refOf(this.store.readNow((view) => this.row(view, volume)) ?? keyOf(volume)));
  }

  private row(view: View, { pool, project, name }: Place): StorageVolumeRecord | undefined {
    return findStorageVolume(view, { pool, project, name, type: 'custom', nodeId: this.mounts.memberId(view) });
  }
}
