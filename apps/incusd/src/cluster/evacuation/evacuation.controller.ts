import { Controller, Get, Inject, Post } from '@nestjs/common';
import { z } from 'zod';
import { invalid } from '@incus/base/fault.js';
import type { ClusterMemberStatePost } from '@incus/api/cluster/cluster.js';
import { ClusterMemberStatePostSchema } from '@incus/api/cluster/cluster.schema.js';
import type { InstancesPost } from '@incus/api/instances/instance.js';
import { InstancesPostSchema } from '@incus/api/instances/instance.schema.js';
import type { Placement } from '@incus/scheduler/placement.js';
import type { Caller } from '../../core/access/caller.js';
import { MembersService } from '../members/members.service.js';
import { accepted, type Reply, sync } from '../../core/http/reply.js';
import { CallerOf, Json, PathName, QueryOf } from '../../core/http/request.js';
import { type PlannedInstance, PlacementPlanner } from '../../instances/placement/placement-planner.js';
import { RequestedInstances } from '../../instances/placement/requested-instances.js';
import { EvacuationService } from './evacuation.service.js';

/** Asked of the member itself: the router passes it on. */
@Controller('1.0/cluster/members')
export class EvacuationController {
  constructor(@Inject(EvacuationService) private readonly evacuation: EvacuationService) {}

  @Post(':name/state')
  async change(
    @CallerOf caller: Caller,
    @PathName('name') name: string,
    @Json(ClusterMemberStatePostSchema) post: ClusterMemberStatePost,
  ): Promise<Reply> {
    return accepted(await this.evacuation.change(caller, name, post));
  }
}

const BATCH_MAX = 1000;
const BatchSchema = z.object({ instances: z.array(InstancesPostSchema) });

const shown = ({ chosen, refused, compromise }: Placement) => ({
  member: chosen ?? '',
  refused: Object.fromEntries(refused),
  compromise,
});

/** What Incus does not have: to see a decision before it is carried out. */
@Controller('1.0/x-plans')
export class PlansController {
  constructor(
    @Inject(EvacuationService) private readonly evacuation: EvacuationService,
    @Inject(RequestedInstances) private readonly requested: RequestedInstances,
    @Inject(PlacementPlanner) private readonly planner: PlacementPlanner,
    @Inject(MembersService) private readonly members: MembersService,
  ) {}

  /** @returns The member an instance would be created on, and why none of the others. */
  @Post('placement')
  async place(@CallerOf caller: Caller, @QueryOf query: URLSearchParams, @Json(InstancesPostSchema) post: InstancesPost): Promise<Reply> {
    return sync((await this.plan(caller, query, [post])).map(shown)[0]);
  }

  /** The same for several instances, as if each were created before the next. */
  @Post('placements')
  async placeAll(
    @CallerOf caller: Caller,
    @QueryOf query: URLSearchParams,
    @Json(BatchSchema) { instances }: { readonly instances: readonly InstancesPost[] },
  ): Promise<Reply> {
    if (instances.length > BATCH_MAX) throw invalid(`A plan takes at most ${BATCH_MAX} instances`);
    const placements = await this.plan(caller, query, instances);
    return sync({ instances: placements.map((placement, index) => ({ name: instances[index]?.name, ...shown(placement) })) });
  }

  @Get('evacuation/:name')
  async evacuate(@PathName('name') name: string, @QueryOf query: URLSearchParams): Promise<Reply> {
    const { plans, unsupported } = await this.evacuation.planFor(name, query.get('mode') ?? '');
    return sync({
      instances: plans.map(({ instance, steps, reason }) => ({ project: instance.project, name: instance.name, steps, reason })),
      unsupported: unsupported.map(({ instance, what }) => ({ project: instance.project, name: instance.name, what })),
    });
  }

  private async plan(caller: Caller, query: URLSearchParams, posts: readonly InstancesPost[]): Promise<Placement[]> {
    this.members.requireClustered();
    const target = query.get('target') ?? '';
    if (target !== '' && !target.startsWith('@')) throw invalid('Target must be a cluster group');
    const instances: PlannedInstance[] = [];
    for (const post of posts) instances.push(await this.requested.describe(caller, post, target));
    return this.planner.plan(caller, instances);
  }
}
