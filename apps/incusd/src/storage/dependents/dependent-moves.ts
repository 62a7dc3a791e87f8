import { Inject, Injectable } from '@nestjs/common';
import { requireName, storageVolumeNameError } from '@incus/api/values/names.js';
import { volumeDisks, volumeNameOf } from '@incus/db/repositories/admission/volume-claims.js';
import { type DependentOwner, dependentsOf } from '@incus/db/repositories/storage/dependent-volumes.js';
import { effectiveProject } from '@incus/db/repositories/projects/projects.repository.js';
import { admitVolumeMove } from '@incus/db/repositories/storage/storage-volumes.repository.js';
import type { Tx, View } from '@incus/db/store/store.js';
import { demandInProject } from '../../access/authorizer.js';
import type { Caller } from '../../access/caller.js';
import { demandVolumeFiles } from '../../access/referenced-objects.js';
import { Log } from '../../log.js';
import { ForeignObjects } from '../core/foreign-objects.port.js';
import { nested } from '../core/nested.js';
import { ExportFiles } from '../exports/export-files.js';
import { volumeOwner } from '../core/owner-key.js';
import { requireFitToDepend } from '../core/dependent-rules.js';
import type { VolumeMovePlan } from '../volume-copies/volume-move-planner.js';
import { type Rows, VolumeMover } from '../volume-copies/volume-mover.js';
import { VolumeTurns } from '../custom-volumes/volume-turns.js';
import { freePlaceOf } from './dependent-arrivals.js';

/** The dependent volumes that get a different pool, project or name with their instance, on its member. @throws Fault */
export function planDependentMoves(view: View, before: DependentOwner, after: DependentOwner): VolumeMovePlan[] {
  const disks = volumeDisks(after.devices);
  return dependentsOf(view, before).flatMap(({ device, volume: from }) => {
    const entry = disks.find(([name]) => name === device);
    if (entry === undefined) return [];
    const isSameProject = effectiveProject(view, after.project, 'storage.volumes') === from.project;
    if (isSameProject && entry[1]['pool'] === from.pool && volumeNameOf(entry[1]) === from.name) return [];
    const to = { ...freePlaceOf(view, after, entry), contentType: from.contentType };
    requireName(storageVolumeNameError, to.name);
    requireFitToDepend(view, after.nodeId, { ...from, ...to });
    admitVolumeMove(view, from, to);
    return [{ from, to }];
  });
}

/** The rights that the move of a volume by itself needs. @throws Fault `forbidden` */
export function demandDependentMoves(view: View, caller: Caller, moves: readonly VolumeMovePlan[]): void {
  for (const { from, to } of moves.filter((move) => move.from.project !== move.to.project)) {
    demandVolumeFiles(view, caller, from.project, from.pool, from.name);
    demandInProject(caller, 'can_create_storage_volumes', to.project);
  }
}

/** Moves dependent volumes in the transaction that moves their instance to a different pool or project. */
@Injectable()
export class DependentMoves {
  constructor(
    @Inject(VolumeTurns) private readonly turns: VolumeTurns,
    @Inject(VolumeMover) private readonly mover: VolumeMover,
    @Inject(ExportFiles) private readonly backups: ExportFiles,
    @ForeignObjects private readonly foreign: ForeignObjects,
    @Log private readonly log: Log,
  ) {}

  /** @param commit Commits the move of the instance, and calls `rows` first in its transaction. */
  run(
    caller: Caller | undefined,
    moves: readonly VolumeMovePlan[],
    signal: AbortSignal,
    commit: (rows: Rows) => Promise<void>,
  ): Promise<void> {
    const rows: Rows[] = [];
    let isCommitted = false;
    const move = async (plan: VolumeMovePlan, inner: () => Promise<void>): Promise<void> => {
      const commitLater = (own: Rows): Promise<void> => {
        rows.push(own);
        return inner();
      };
      if (plan.from.pool === plan.to.pool) return this.mover.rename(caller, plan, 'storage-volume-created', commitLater);
      await this.foreign.check(plan.from, { action: 'move' });
      await this.mover.moveToPool(caller, plan, signal, commitLater);
    };
    // After the commit, an error would undo the moves of the outer volumes. The intent stays, and recovery removes the source.
    const moveForGood = (plan: VolumeMovePlan, inner: () => Promise<void>): Promise<void> =>
      move(plan, inner).catch((error: unknown) => {
        if (!isCommitted) throw error;
        this.log.error({ err: error, pool: plan.from.pool, volume: plan.from.name }, 'could not clean up after the move of a volume');
      });
    const allRows = async (tx: Tx): Promise<void> => {
      for (const write of rows) await write(tx);
    };
    const commitAll = async (): Promise<void> => {
      await commit(allRows);
      isCommitted = true;
    };
    const held = moves.flatMap(({ from, to }) => [from, to]);
    return nested(
      moves,
      ({ from }, inner) => this.backups.exclusive(volumeOwner(from.id), inner),
      () => this.turns.runAll(held, () => nested(moves, moveForGood, commitAll), { urgent: 'move' }),
    );
  }
}
