import { Controller, Delete, Get, Inject, Post } from '@nestjs/common';
import type { StackPost, StacksPost } from '@incus/api/server/stack.js';
import { StackPostSchema, StacksPostSchema } from '@incus/api/server/stack.schema.js';
import { isTrue, quote } from '@incus/api/values/go-text.js';
import { invalid } from '@incus/base/fault.js';
import { type Caller, link } from '../core/access/caller.js';
import { listReply } from '../core/http/list.js';
import { accepted, type Reply, sync } from '../core/http/reply.js';
import { CallerOf, Json, type ListQuery, ListQueryOf, PathName, QueryOf } from '../core/http/request.js';
import { StackActions } from './stack-actions.js';
import { StacksService } from './stacks.service.js';
import { StackSources } from './stack-sources.js';
import { StackRestores } from './stack-restores.js';
import { StackDown } from './stack-down.js';

@Controller('1.0')
export class StacksController {
  constructor(
    @Inject(StacksService) private readonly stacks: StacksService,
    @Inject(StackActions) private readonly actions: StackActions,
    @Inject(StackSources) private readonly sources: StackSources,
    @Inject(StackRestores) private readonly restores: StackRestores,
    @Inject(StackDown) private readonly downs: StackDown,
  ) {}

  @Get('x-stacks')
  async list(@CallerOf caller: Caller, @ListQueryOf query: ListQuery): Promise<Reply> {
    return listReply(await this.stacks.list(caller), query, ({ project, name }) => link(project, 'x-stacks', name));
  }

  @Post('x-stacks')
  async restore(@CallerOf caller: Caller, @Json(StacksPostSchema) post: StacksPost): Promise<Reply> {
    return accepted(await this.restores.begin(caller, post));
  }

  @Get('x-stacks/:name')
  async get(@CallerOf caller: Caller, @PathName('name') name: string): Promise<Reply> {
    return sync(await this.stacks.get(caller, name));
  }

  @Get('x-stacks/:name/revisions/:revision')
  async source(@CallerOf caller: Caller, @PathName('name') name: string, @PathName('revision') revision: string): Promise<Reply> {
    return sync(await this.sources.get(caller, name, revision));
  }

  @Post('x-stacks/:name')
  async act(@CallerOf caller: Caller, @PathName('name') name: string, @Json(StackPostSchema) post: StackPost): Promise<Reply> {
    return accepted(await this.actions.begin(caller, name, post));
  }

  @Delete('x-stacks/:name')
  async down(@CallerOf caller: Caller, @PathName('name') name: string, @QueryOf query: URLSearchParams): Promise<Reply> {
    const id = query.get('stack-id') ?? '0';
    if (!/^\d{1,15}$/.test(id)) throw invalid(`Invalid stack-id ${quote(id)}: it must be a number`);
    return accepted(await this.downs.begin(caller, name, isTrue(query.get('volumes')), Number(id)));
  }

  @Get('x-stack-layouts/:name')
  async layout(@CallerOf caller: Caller, @PathName('name') name: string): Promise<Reply> {
    return sync(await this.stacks.layout(caller, name));
  }
}
