import { Controller, Inject, Post } from '@nestjs/common';
import type { ChangeEffect, ChangePlan, InstancePlanPost } from '@incus/api/server/change-plan.js';
import { InstancePlanPostSchema } from '@incus/api/server/change-plan.schema.js';
import { invalid } from '@incus/base/fault.js';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import type { Caller } from '../core/access/caller.js';
import { type Reply, sync } from '../core/http/reply.js';
import { CallerOf, Json, PathName, QueryOf } from '../core/http/request.js';
import { InstancesService } from './listing/instances.service.js';
import { InstancePostService } from './migration/instance-post.service.js';
import { InstanceRebuildService } from './rebuild/instance-rebuild.service.js';
import { SnapshotRestoreService } from './snapshots/snapshot-restore.service.js';
import { InstanceDeleteService } from './update/instance-delete.service.js';
import { restoreRequestOf } from './snapshots/restore-planner.js';

/** Says what a change of an instance would do. It has a route of its own, because an older server would ignore a flag and make the change. */
@Controller('1.0/instances')
export class InstancePlanController {
  constructor(
    @Inject(InstancesService) private readonly instances: InstancesService,
    @Inject(InstanceDeleteService) private readonly deletes: InstanceDeleteService,
    @Inject(InstancePostService) private readonly posts: InstancePostService,
    @Inject(SnapshotRestoreService) private readonly restores: SnapshotRestoreService,
    @Inject(InstanceRebuildService) private readonly rebuilds: InstanceRebuildService,
  ) {}

  @Post(':name/x-plan')
  async dryRun(
    @CallerOf caller: Caller,
    @PathName('name') name: string,
    @QueryOf query: URLSearchParams,
    @Json(InstancePlanPostSchema) post: InstancePlanPost,
  ): Promise<Reply> {
    const instance = await this.instances.record(caller, name);
    const plan: ChangePlan = { effects: await this.effects(caller, instance, post, query.get('target') ?? '') };
    return sync(plan);
  }

  private effects(caller: Caller, instance: InstanceRecord, post: InstancePlanPost, target: string): Promise<ChangeEffect[]> {
    switch (post.action) {
      case 'delete':
        return this.deletes.plan(caller, instance, post.force);
      case 'restore':
        return this.restores.plan(caller, instance.id, restoreRequestOf(post.snapshot, post));
      case 'move':
        if (post.move === null) throw invalid('The plan of a move needs the field "move"');
        return this.posts.plan(caller, instance, post.move, target);
      case 'rebuild':
        if (post.rebuild === null) throw invalid('The plan of a rebuild needs the field "rebuild"');
        return this.rebuilds.plan(caller, instance, post.rebuild, post.force);
    }
  }
}
