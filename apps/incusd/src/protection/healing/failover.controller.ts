import { Controller, Inject, Post } from '@nestjs/common';
import type { FailoverPost } from '@incus/api/instances/replication.js';
import { FailoverPostSchema } from '@incus/api/instances/replication.schema.js';
import type { Caller } from '../../core/access/caller.js';
import { accepted, type Reply } from '../../core/http/reply.js';
import { CallerOf, Json, PathName } from '../../core/http/request.js';
import { ManualFailover } from './manual-failover.js';

@Controller('1.0/x-replication/:name/failover')
export class FailoverController {
  constructor(@Inject(ManualFailover) private readonly failover: ManualFailover) {}

  @Post()
  async begin(@CallerOf caller: Caller, @PathName('name') name: string, @Json(FailoverPostSchema) post: FailoverPost): Promise<Reply> {
    return accepted(await this.failover.begin(caller, name, post.member));
  }
}
