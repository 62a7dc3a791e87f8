import { Controller, Inject, Post } from '@nestjs/common';
import type { ApplyPost, ApplyRunPost } from '@incus/api/server/apply.js';
import { ApplyPostSchema, ApplyRunPostSchema } from '@incus/api/server/apply.schema.js';
import type { Store } from '@incus/db/store/store.js';
import type { Caller } from '../../core/access/caller.js';
import { accepted, type Reply, sync } from '../../core/http/reply.js';
import { CallerOf, Json } from '../../core/http/request.js';
import { StoreOf } from '../../core/store.port.js';
import { ApplyPlanner } from './apply-planner.js';
import { isCompose } from '../../projects/stacks/stack-objects.js';
import { Applier } from './applier.js';
import { updateScope } from './updates/update-scope.js';
import { type ThisMember, ThisMemberOf } from '../../core/member/this-member.js';
import { poolNotes } from './pool-notes.js';

@Controller('1.0')
export class ApplyController {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(ApplyPlanner) private readonly planner: ApplyPlanner,
    @Inject(Applier) private readonly applier: Applier,
    @ThisMemberOf private readonly thisMember: ThisMember,
  ) {}

  @Post('x-plans/apply')
  async plan(@CallerOf caller: Caller, @Json(ApplyPostSchema) post: ApplyPost): Promise<Reply> {
    const { plan, objects } = await this.planner.plan(caller, post, { isShown: true });
    // A client that does not merge sends the requests itself, and gets no rollback.
    const scope =
      post.merge && isCompose(post.set) ? this.store.readNow((view) => updateScope(view, caller, post, plan, objects)) : undefined;
    const ofPools = isCompose(post.set) ? this.store.readNow((view) => poolNotes(view, this.thisMember.id, plan, objects)) : [];
    return sync({ ...plan, notes: [...plan.notes, ...ofPools, ...(scope?.notes ?? [])] });
  }

  @Post('x-apply')
  async apply(@CallerOf caller: Caller, @Json(ApplyRunPostSchema) post: ApplyRunPost): Promise<Reply> {
    return accepted(await this.applier.begin(caller, post));
  }
}
