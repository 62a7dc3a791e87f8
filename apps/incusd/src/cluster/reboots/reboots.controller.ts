import { Controller, Delete, Get, Inject, Post } from '@nestjs/common';
import type { RebootPost } from '@incus/api/cluster/reboot.js';
import { RebootPostSchema } from '@incus/api/cluster/reboot.schema.js';
import { type Reply, sync } from '../../core/http/reply.js';
import { Json } from '../../core/http/request.js';
import { RebootsService } from './reboots.service.js';

@Controller('1.0/x-reboot')
export class RebootsController {
  constructor(@Inject(RebootsService) private readonly reboots: RebootsService) {}

  @Get()
  async list(): Promise<Reply> {
    return sync(await this.reboots.list());
  }

  @Post()
  async begin(@Json(RebootPostSchema) post: RebootPost): Promise<Reply> {
    await this.reboots.begin(post.members);
    return sync();
  }

  @Delete()
  async cancel(): Promise<Reply> {
    await this.reboots.cancel();
    return sync();
  }
}
