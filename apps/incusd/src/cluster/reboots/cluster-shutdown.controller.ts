import { Controller, Inject, Post } from '@nestjs/common';
import type { ShutdownPost } from '@incus/api/cluster/shutdown.js';
import { ShutdownPostSchema } from '@incus/api/cluster/shutdown.schema.js';
import type { Caller } from '../../core/access/caller.js';
import { type Reply, sync } from '../../core/http/reply.js';
import { CallerOf, Json } from '../../core/http/request.js';
import { ClusterShutdownService } from './cluster-shutdown.service.js';

@Controller('1.0/cluster/x-shutdown')
export class ClusterShutdownController {
  constructor(@Inject(ClusterShutdownService) private readonly shutdown: ClusterShutdownService) {}

  @Post()
  async run(@CallerOf caller: Caller, @Json(ShutdownPostSchema) post: ShutdownPost): Promise<Reply> {
    return sync(await this.shutdown.run(caller, post.power_off));
  }
}
