import { Controller, Delete, Get, Inject, Post } from '@nestjs/common';
import { RouteConfig } from '@nestjs/platform-fastify';
import type { SharesPost } from '@incus/api/access/sharing.js';
import { SharesPostSchema } from '@incus/api/access/sharing.schema.js';
import type { Caller } from '../../core/access/caller.js';
import { filteredSlices } from '../../core/http/list.js';
import { accepted, type Reply, sync } from '../../core/http/reply.js';
import { CallerOf, Json, type ListQuery, ListQueryOf, PathName } from '../../core/http/request.js';
import { streamed } from '../../core/http/streamed-list.js';
import { SharesService } from './shares.service.js';

@Controller('1.0/x-shares')
export class SharesController {
  constructor(@Inject(SharesService) private readonly shares: SharesService) {}

  @Get()
  async list(@CallerOf caller: Caller, @ListQueryOf query: ListQuery): Promise<Reply> {
    return streamed(filteredSlices(await this.shares.list(caller), query.filter));
  }

  @Post()
  async share(@CallerOf caller: Caller, @Json(SharesPostSchema) post: SharesPost): Promise<Reply> {
    return accepted(await this.shares.begin(caller, post));
  }

  @Post('x-plan')
  @RouteConfig({ changesNothing: true })
  async plan(@Json(SharesPostSchema) post: SharesPost): Promise<Reply> {
    return sync(await this.shares.plan(post));
  }

  @Delete(':name')
  async remove(@CallerOf caller: Caller, @PathName('name') name: string): Promise<Reply> {
    await this.shares.remove(caller, name);
    return sync();
  }
}
