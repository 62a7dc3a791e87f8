import { Injectable, Inject } from '@nestjs/common';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { beginMove, callOffMove, commitMove } from '@incus/db/repositories/instances/instance-moves.repository.js';
import {
  deleteInstanceSnapshot,
  findInstanceSnapshotById,
  listInstanceSnapshots,
  setSnapshotDevices,
} from '@incus/db/repositories/instances/instance-snapshots.repository.js';
import { findInstanceById, patchInstanceConfig, updateInstance } from '@incus/db/repositories/instances/instances.repository.js';
import type { Store, Tx } from '@incus/db/store/store.js';
import { withConfig } from '../../core/with-config.js';
import type { Caller } from '../../../core/access/caller.js';
import { InstanceVolumeSnapshots } from '../../../storage/instance-volumes/instance-volume-snapshots.port.js';
import { StoreOf } from '../../../core/store.port.js';
import { eventOf } from '../../core/instance-events.js';
import { requireMovePlacement } from '../../core/placement-rules.js';
import { type PlannedMove, moveOf } from './move-planner.js';
import { Participants } from '../../../core/changes/participants.js';
import { followRenames, withRenames } from '../../core/renamed-references.js';
import { Deadlines } from '../../core/deadlines.js';

/** The transactions of a move. Committing a move and calling it off delete the same row, so only one of them succeeds. */
@Injectable()
export class MoveRecords {
  constructor(
    @StoreOf private readonly store: Store,
    @InstanceVolumeSnapshots private readonly snapshots: InstanceVolumeSnapshots,
    @Inject(Participants) private readonly participants: Participants,
    @Inject(Deadlines) private readonly deadlines: Deadlines,
  ) {}

  async begin({ move }: PlannedMove): Promise<void> {
    await this.store.transaction(async (tx) => beginMove(tx, move));
  }

  /** @param changes Keys that the target has changed. @param before Runs first in the same transaction. */
  commit(caller: Caller | undefined, planned: PlannedMove, changes: ConfigMap = {}, before?: (tx: Tx) => unknown): Promise<void> {
    return this.store.transaction((tx) => this.write(tx, caller, planned, changes, before));
  }

  /** Commits several moves in one transaction. @param before Runs first in it. */
  commitAll(caller: Caller | undefined, moves: readonly PlannedMove[], before: (tx: Tx) => void): Promise<void> {
    return this.store.transaction(async (tx) => {
      before(tx);
      for (const planned of moves) await this.write(tx, caller, planned, {});
    });
  }

  private async write(
    tx: Tx,
    caller: Caller | undefined,
    { instance, plan, move }: PlannedMove,
    changes: ConfigMap,
    before?: (tx: Tx) => unknown,
  ): Promise<void> {
    const { from, to } = plan;
    const after = withRenames(tx, instance, withConfig(plan.after, changes));
    const kept = new Set(plan.snapshots.map((snapshot) => snapshot.id));
    requireMovePlacement(tx, { before: instance, after, isScheduled: plan.isScheduled }, move.targetNodeId);
    // First, because the move of a dependent volume then changes the disks of these snapshots.
    if (to.pool !== from.pool)
      for (const { id, devices } of plan.snapshots)
        setSnapshotDevices(tx, id, followRenames(devices, devices, findInstanceSnapshotById(tx, id)?.devices));
    await before?.(tx);
    await this.participants.writeRows(tx, moveOf(caller, instance, { ...to, nodeId: move.targetNodeId }, kept.size > 0));
    for (const { id, name } of listInstanceSnapshots(tx, instance.id)) {
      if (kept.has(id)) continue;
      await deleteInstanceSnapshot(tx, id);
      await this.snapshots.removeRow(tx, from, name);
    }
    commitMove(tx, move, from, to, after);
    await updateInstance(tx, instance.id, plan.profileProject, after);
    patchInstanceConfig(tx, instance.id, this.deadlines.afterMove(tx, instance, to.project));
    tx.emit(eventOf(caller, 'instance-updated', after));
  }

  /** The whole move of a stopped instance on shared storage. Both members follow the changed rows (`SharedInstances`). */
  async handOver(caller: Caller | undefined, planned: PlannedMove): Promise<void> {
    await this.begin(planned);
    await this.commit(caller, planned).catch(async (error: unknown) => {
      if (await this.callOff(planned)) throw error;
    });
  }

  /** Also for a move that has not begun. @returns False if the instance has moved. */
  callOff({ instance, move }: PlannedMove): Promise<boolean> {
    return this.store.transaction(
      async (tx) => callOffMove(tx, move.token) || findInstanceById(tx, instance.id)?.nodeId === instance.nodeId,
    );
  }
}
