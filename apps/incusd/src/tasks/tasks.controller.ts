import { Controller, Inject, Post } from '@nestjs/common';
import type { EmptyPoolPost, RetireMemberPost } from '@incus/api/server/task.js';
import { EmptyPoolPostSchema, RetireMemberPostSchema } from '@incus/api/server/task.schema.js';
import type { Caller } from '../core/access/caller.js';
import { accepted, type Reply, sync } from '../core/http/reply.js';
import { CallerOf, Json, QueryOf } from '../core/http/request.js';
import { TaskRunner } from './core/task-runner.js';
import { MemberPlanner } from './members/member-planner.js';
import { PoolPlanner } from './pools/pool-planner.js';

@Controller('1.0/x-tasks')
export class TasksController {
  constructor(
    @Inject(TaskRunner) private readonly runner: TaskRunner,
    @Inject(PoolPlanner) private readonly pools: PoolPlanner,
    @Inject(MemberPlanner) private readonly members: MemberPlanner,
  ) {}

  @Post('empty-pool')
  async emptyPool(@CallerOf caller: Caller, @Json(EmptyPoolPostSchema) post: EmptyPoolPost): Promise<Reply> {
    return accepted(await this.runner.begin(caller, 'Emptying storage pool', (asking) => this.pools.plan(asking, post)));
  }

  @Post('empty-pool/x-plan')
  async planPool(@CallerOf caller: Caller, @Json(EmptyPoolPostSchema) post: EmptyPoolPost): Promise<Reply> {
    return sync(await this.runner.plan(caller, (asking) => this.pools.plan(asking, post)));
  }

  @Post('retire-member')
  async retireMember(
    @CallerOf caller: Caller,
    @QueryOf query: URLSearchParams,
    @Json(RetireMemberPostSchema) post: RetireMemberPost,
  ): Promise<Reply> {
    const planner = await this.members.plannerFor(query.get('target') ?? '', post);
    return accepted(await this.runner.begin(caller, 'Retiring cluster member', planner));
  }

  @Post('retire-member/x-plan')
  async planMember(
    @CallerOf caller: Caller,
    @QueryOf query: URLSearchParams,
    @Json(RetireMemberPostSchema) post: RetireMemberPost,
  ): Promise<Reply> {
    return sync(await this.runner.plan(caller, await this.members.plannerFor(query.get('target') ?? '', post)));
  }
}
