import { Inject, Injectable } from '@nestjs/common';
import { conflict } from '@incus/base/fault.js';
import type { Undo } from '@incus/base/undo.js';
import { volumeBackups } from '@incus/db/repositories/storage/exports.repository.js';
import { listVolumeSnapshots } from '@incus/db/repositories/storage/storage-volume-snapshots.repository.js';
import { moveStorageVolume } from '@incus/db/repositories/storage/storage-volumes.repository.js';
import type { Store, Tx } from '@incus/db/store/store.js';
import type { Caller } from '../../access/caller.js';
import { StoreOf } from '../../store.port.js';
import { ExportFiles } from '../exports/export-files.js';
import { removeWithSnapshots, volumeEvent } from '../custom-volumes/custom-volumes.js';
import { PoolMounts } from '../pools/pool-mounts.js';
import { VolumeCopyService } from './volume-copy.service.js';
import { refOf, volumePlace } from '../core/volume-names.js';
import { VolumeNotes } from '../custom-volumes/volume-notes.js';
import { volumeSnapshotEvent } from '../custom-volumes/volume-snapshot-render.js';
import { type VolumeMovePlan, VolumeMovePlanner } from './volume-move-planner.js';

/** Writes the rows of a move. */
export type Rows = (tx: Tx) => Promise<void>;

/** Moves the data, the backups and the rows of a custom volume. The caller holds the turns of both names. */
@Injectable()
export class VolumeMover {
  /** A volume that moves with its instance commits in the instance's transaction instead. */
  private readonly commitAlone = (rows: Rows): Promise<void> => this.store.transaction(rows);

  constructor(
    @StoreOf private readonly store: Store,
    @Inject(PoolMounts) private readonly mounts: PoolMounts,
    @Inject(VolumeNotes) private readonly notes: VolumeNotes,
    @Inject(VolumeCopyService) private readonly copies: VolumeCopyService,
    @Inject(ExportFiles) private readonly backups: ExportFiles,
    @Inject(VolumeMovePlanner) private readonly planner: VolumeMovePlanner,
  ) {}

  /** Within a pool nothing is copied. */
  async rename(caller: Caller | undefined, plan: VolumeMovePlan, action: string, commit = this.commitAlone): Promise<void> {
    const { from, to } = plan;
    const { driver, spec } = this.mounts.usable(from.pool);
    await this.notes.rename({ from, to }, async (undo) => {
      await driver.volumes.rename(spec, refOf(from), refOf(to));
      undo.add('rename the volume back', () => driver.volumes.rename(spec, refOf(to), refOf(from)));
      await this.followBackups(plan, undo);
      await commit(async (tx) => {
        const now = this.planner.recheck(tx, plan);
        await moveStorageVolume(tx, now.id, to);
        await volumeBackups.followOwner(tx, now.id, to.name);
        const isRename = from.project === to.project;
        tx.emit(volumeEvent(caller, action, to, isRename ? { old_name: from.name } : { type: 'custom' }));
        if (!isRename) tx.emit(volumeEvent(caller, 'storage-volume-deleted', from));
      });
    });
  }

  /** The copy becomes the volume in one transaction. The source is removed afterwards, or at the next start. */
  async moveToPool(caller: Caller | undefined, plan: VolumeMovePlan, signal: AbortSignal, commit = this.commitAlone): Promise<void> {
    const { from, to } = plan;
    await this.notes.removal(from, async () => {
      await this.notes.creation(to, (undo) =>
        this.notes.rename({ from, to }, async () => {
          const volume = this.store.readNow((view) => this.planner.recheck(view, plan));
          const snapshots = this.store.readNow((view) => listVolumeSnapshots(view, volume.id));
          await this.copies.copyTrees(
            { source: { volume, snapshot: undefined }, target: to, config: volume.config, snapshots },
            undo,
            signal,
          );
          await this.followBackups(plan, undo);
          await commit(async (tx) => {
            const now = this.planner.recheck(tx, plan);
            if (!isSameList(listVolumeSnapshots(tx, now.id), snapshots))
              throw conflict('The volume was changed during the request; try again');
            await moveStorageVolume(tx, now.id, to);
            await volumeBackups.followOwner(tx, now.id, to.name);
            tx.emit(volumeEvent(caller, 'storage-volume-created', to, { type: 'custom' }));
            for (const { name } of snapshots) tx.emit(volumeSnapshotEvent(caller, 'storage-volume-snapshot-deleted', from, name));
            tx.emit(volumeEvent(caller, 'storage-volume-deleted', from));
          });
          // The copy is the volume now, also if the inner intent cannot be cleared.
          undo.commit();
        }),
      );
      await removeWithSnapshots(this.mounts.usable(from.pool), refOf(from));
    });
  }

  private async followBackups({ from, to }: VolumeMovePlan, undo: Undo): Promise<void> {
    await this.backups.follow(volumePlace(from), volumePlace(to));
    undo.add('rename the backups back', () => this.backups.follow(volumePlace(to), volumePlace(from)));
  }
}

const isSameList = (a: readonly { readonly id: number }[], b: readonly { readonly id: number }[]): boolean =>
  a.length === b.length && a.every(({ id }, at) => id === b[at]?.id);
