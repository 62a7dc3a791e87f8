import { Inject, Injectable } from '@nestjs/common';
import type { StorageVolumePost } from '@incus/api/storage/storage-volume.js';
import type { Caller } from '../../access/caller.js';
import type { Operation } from '../../operations/operation.js';
import { OperationsService } from '../../operations/operations.service.js';
import { ExportFiles } from '../exports/export-files.js';
import { volumeOwner } from '../core/owner-key.js';
import type { NamedVolume } from '../core/volume-names.js';
import { VolumeTurns } from '../custom-volumes/volume-turns.js';
import { ForeignObjects } from '../core/foreign-objects.port.js';
import { type VolumeMovePlan, VolumeMovePlanner } from './volume-move-planner.js';
import { VolumeMover } from './volume-mover.js';

/** Renames custom volumes, and moves them to a different project or pool. Their snapshots, backups and users follow. */
@Injectable()
export class VolumeMoveService {
  constructor(
    @Inject(VolumeMovePlanner) private readonly planner: VolumeMovePlanner,
    @Inject(VolumeMover) private readonly mover: VolumeMover,
    @Inject(VolumeTurns) private readonly turns: VolumeTurns,
    @Inject(ExportFiles) private readonly backups: ExportFiles,
    @Inject(OperationsService) private readonly operations: OperationsService,
    @ForeignObjects private readonly foreign: ForeignObjects,
  ) {}

  /** @returns The operation of a move; a new name alone is given at once. */
  async post(caller: Caller, named: NamedVolume, post: StorageVolumePost): Promise<Operation | undefined> {
    const plan = await this.planner.plan(caller, named, post);
    const { from, to } = plan;
    if (from.pool === to.pool && from.project === to.project) {
      await this.exclusive(plan, () => this.mover.rename(caller, plan, 'storage-volume-renamed'));
      return undefined;
    }
    return this.operations.begin(caller, {
      description: 'Moving storage volume',
      project: caller.project,
      resources: {},
      run: (_operation, signal) =>
        this.exclusive(plan, () =>
          from.pool === to.pool ? this.mover.rename(caller, plan, 'storage-volume-created') : this.moveToPool(caller, plan, signal),
        ),
    });
  }

  /** Waits for backups that are being made: their files are named after the volume, too. */
  private exclusive(plan: VolumeMovePlan, work: () => Promise<void>): Promise<void> {
    return this.backups.exclusive(volumeOwner(plan.from.id), () => this.turns.runBoth(plan.from, plan.to, work, { urgent: 'move' }));
  }

  private async moveToPool(caller: Caller, plan: VolumeMovePlan, signal: AbortSignal): Promise<void> {
    await this.foreign.check(plan.from, { action: 'move' });
    await this.mover.moveToPool(caller, plan, signal);
  }
}
