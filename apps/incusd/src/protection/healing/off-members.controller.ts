import { Controller, Inject, Post } from '@nestjs/common';
import type { Caller } from '../../core/access/caller.js';
import { type AnswerTo, Serves } from '../../core/http/internal-route.js';
import { type Reply, sync } from '../../core/http/reply.js';
import { CallerOf, PathName } from '../../core/http/request.js';
import type { RequestOf } from '../../core/member/internal-calls.js';
import { OffMembers } from './off-members.js';

@Controller()
export class OffMembersController {
  constructor(@Inject(OffMembers) private readonly members: OffMembers) {}

  @Post('1.0/cluster/members/:name/x-mark-off')
  async mark(@CallerOf caller: Caller, @PathName('name') name: string): Promise<Reply> {
    await this.members.mark(caller, name);
    return sync();
  }

  @Serves('hearsMember')
  hears({ node }: RequestOf<'hearsMember'>): AnswerTo<'hearsMember'> {
    return sync(this.members.hears(node));
  }
}
