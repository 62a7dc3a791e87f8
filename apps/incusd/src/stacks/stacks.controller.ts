import { Controller, Delete, Get, Inject, Post } from '@nestjs/common';
import type { StackPost } from '@incus/api/server/stack.js';
import { StackPostSchema } from '@incus/api/server/stack.schema.js';
import { isTrue } from '@incus/api/values/go-text.js';
import { type Caller, link } from '../access/caller.js';
import { listReply } from '../http/list.js';
import { accepted, type Reply, sync } from '../http/reply.js';
import { CallerOf, Json, type ListQuery, ListQueryOf, PathName, QueryOf } from '../http/request.js';
import { StackActions } from './stack-actions.js';
import { StacksService } from './stacks.service.js';

@Controller('1.0')
export class StacksController {
  constructor(
    @Inject(StacksService) private readonly stacks: StacksService,
    @Inject(StackActions) private readonly actions: StackActions,
  ) {}

  @Get('x-stacks')
  async list(@CallerOf caller: Caller, @ListQueryOf query: ListQuery): Promise<Reply> {
    return listReply(await this.stacks.list(caller), query, ({ project, name }) => link(project, 'x-stacks', name));
  }

  @Get('x-stacks/:name')
  async get(@CallerOf caller: Caller, @PathName('name') name: string): Promise<Reply> {
    return sync(await this.stacks.get(caller, name));
  }

  @Post('x-stacks/:name')
  async act(@CallerOf caller: Caller, @PathName('name') name: string, @Json(StackPostSchema) post: StackPost): Promise<Reply> {
    return accepted(await this.actions.begin(caller, name, post));
  }

  @Delete('x-stacks/:name')
  async down(@CallerOf caller: Caller, @PathName('name') name: string, @QueryOf query: URLSearchParams): Promise<Reply> {
    return accepted(await this.actions.beginDown(caller, name, isTrue(query.get('volumes'))));
  }

  @Get('x-stack-layouts/:name')
  async layout(@CallerOf caller: Caller, @PathName('name') name: string): Promise<Reply> {
    return sync(await this.stacks.layout(caller, name));
  }
}
