import { Controller, Inject, Post } from '@nestjs/common';
import type { ChangeEffect, ChangePlan, VolumePlanPost } from '@incus/api/server/change-plan.js';
import { VolumePlanPostSchema } from '@incus/api/server/change-plan.schema.js';
import { invalid } from '@incus/base/fault.js';
import type { Caller } from '../../core/access/caller.js';
import { type Reply, sync } from '../../core/http/reply.js';
import { CallerOf, Json, QueryOf } from '../../core/http/request.js';
import type { NamedVolume } from '../core/volume-names.js';
import { VolumeOfPath } from '../core/volume-of-path.js';
import { VolumeMoveService } from '../volume-copies/volume-move.service.js';
import { MemberVolumeMoves } from '../volume-migration/member-volume-moves.js';
import { VolumeSnapshotsService } from '../volume-snapshots/volume-snapshots.service.js';
import { StorageVolumesService } from './storage-volumes.service.js';
import { VolumeRebuildService } from './volume-rebuild.service.js';

/** Says what a change of a custom volume would do. */
@Controller('1.0/storage-pools/:pool/volumes')
export class VolumePlanController {
  constructor(
    @Inject(StorageVolumesService) private readonly volumes: StorageVolumesService,
    @Inject(VolumeMoveService) private readonly moves: VolumeMoveService,
    @Inject(VolumeSnapshotsService) private readonly snapshots: VolumeSnapshotsService,
    @Inject(VolumeRebuildService) private readonly rebuilds: VolumeRebuildService,
    @Inject(MemberVolumeMoves) private readonly memberMoves: MemberVolumeMoves,
  ) {}

  @Post(':type/:volume/x-plan')
  async dryRun(
    @CallerOf caller: Caller,
    @VolumeOfPath volume: NamedVolume,
    @Json(VolumePlanPostSchema) post: VolumePlanPost,
    @QueryOf query: URLSearchParams,
  ): Promise<Reply> {
    const plan: ChangePlan = { effects: await this.effects(caller, volume, post, query.get('target') ?? '') };
    return sync(plan);
  }

  private effects(caller: Caller, volume: NamedVolume, post: VolumePlanPost, target: string): Promise<readonly ChangeEffect[]> {
    switch (post.action) {
      case 'delete':
        return this.volumes.planRemoval(caller, volume);
      case 'restore':
        return this.snapshots.planRestore(caller, volume, post.snapshot);
      case 'rebuild':
        return this.rebuilds.plan(caller, volume);
      case 'move':
        if (post.move === null) throw invalid('The plan of a move needs the field "move"');
        if (post.move.migration && target === '') throw invalid('A migration to a different server has no plan');
        return post.move.migration
          ? this.memberMoves.preview(caller, volume, post.move, target)
          : this.moves.plan(caller, volume, post.move);
    }
  }
}
