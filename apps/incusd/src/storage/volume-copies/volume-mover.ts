import { Inject, Injectable } from '@nestjs/common';
import { conflict } from '@incus/base/fault.js';
import { listVolumeSnapshots } from '@incus/db/repositories/storage/storage-volume-snapshots.repository.js';
import type { Store, Tx } from '@incus/db/store/store.js';
import type { LifecycleAction } from '@incus/api/server/lifecycle-actions.js';
import type { Caller } from '../../core/access/caller.js';
import { StoreOf } from '../../core/store.port.js';
import { ExportFiles } from '../exports/export-files.js';
import { volumeEvent } from '../custom-volumes/custom-volumes.js';
import { PoolMounts } from '../pools/pool-mounts.js';
import { VolumeCopyService } from './volume-copy.service.js';
import { refOf, volumePlace } from '../core/volume-names.js';
import { volumeSnapshotEvent } from '../custom-volumes/volume-snapshot-render.js';
import { type VolumeMovePlan, VolumeMovePlanner } from './volume-move-planner.js';
import type { Step } from '../../core/changes/step.js';

/** The steps that move the data, the exports and the rows of a custom volume. The caller holds the locks of both names. */
@Injectable()
export class VolumeMover {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(PoolMounts) private readonly mounts: PoolMounts,
    @Inject(VolumeCopyService) private readonly copies: VolumeCopyService,
    @Inject(ExportFiles) private readonly exports: ExportFiles,
    @Inject(VolumeMovePlanner) private readonly planner: VolumeMovePlanner,
  ) {}

  /** @param action The event of a move within a pool. */
  steps(caller: Caller | undefined, plan: VolumeMovePlan, action: LifecycleAction, signal: AbortSignal): Step[] {
    return plan.from.pool === plan.to.pool ? this.rename(caller, plan, action) : this.moveToPool(caller, plan, signal);
  }

  /** Within a pool nothing is copied. */
  private rename(caller: Caller | undefined, plan: VolumeMovePlan, action: LifecycleAction): Step[] {
    const { from, to } = plan;
    const { driver, spec } = this.mounts.usable(from.pool);
    const rows = async (tx: Tx): Promise<void> => {
      await this.planner.moveRows(tx, caller, plan);
      const isRename = from.project === to.project;
      tx.emit(volumeEvent(caller, action, to, isRename ? { old_name: from.name } : { type: 'custom' }));
      if (!isRename) tx.emit(volumeEvent(caller, 'storage-volume-deleted', from));
    };
    return [
      { records: [{ kind: 'volume-rename', volume: from, to }], apply: () => driver.volumes.rename(spec, refOf(from), refOf(to)), rows },
      { apply: () => this.exports.follow(volumePlace(from), volumePlace(to)) },
    ];
  }

  /** The copy becomes the volume in one transaction. The source is removed afterwards. */
  private moveToPool(caller: Caller | undefined, plan: VolumeMovePlan, signal: AbortSignal): Step[] {
    const { from, to } = plan;
    const volume = this.store.readNow((view) => this.planner.recheck(view, plan));
    const snapshots = this.store.readNow((view) => listVolumeSnapshots(view, volume.id));
    const copied = { source: { volume, snapshot: undefined }, target: to, config: volume.config, snapshots };
    const rows = async (tx: Tx): Promise<void> => {
      if (!isSameList(listVolumeSnapshots(tx, volume.id), snapshots))
        throw conflict('The volume was changed during the request; try again');
      await this.planner.moveRows(tx, caller, plan);
      tx.emit(volumeEvent(caller, 'storage-volume-created', to, { type: 'custom' }));
      for (const { name } of snapshots) tx.emit(volumeSnapshotEvent(caller, 'storage-volume-snapshot-deleted', from, name));
      tx.emit(volumeEvent(caller, 'storage-volume-deleted', from));
    };
    return [
      { records: [{ kind: 'volume-creation', volume: to }], apply: (undo) => this.copies.copyTrees(copied, undo, signal), rows },
      { records: [{ kind: 'volume-rename', volume: from, to }], apply: () => this.exports.follow(volumePlace(from), volumePlace(to)) },
      { removes: [{ kind: 'volume-creation', volume: from }] },
    ];
  }
}

const isSameList = (a: readonly { readonly id: number }[], b: readonly { readonly id: number }[]): boolean =>
  a.length === b.length && a.every(({ id }, at) => id === b[at]?.id);
