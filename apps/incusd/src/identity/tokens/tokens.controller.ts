import { Controller, Delete, Get, Inject, Post } from '@nestjs/common';
import type { AuthTokensPost } from '@incus/api/access/auth-token.js';
import { AuthTokensPostSchema } from '@incus/api/access/auth-token.schema.js';
import { type Caller, DEFAULT_PROJECT, link } from '../../core/access/caller.js';
import { listReply } from '../../core/http/list.js';
import { created, type Reply, sync } from '../../core/http/reply.js';
import { CallerOf, Json, type ListQuery, ListQueryOf, PathName } from '../../core/http/request.js';
import { AuthTokensService } from './tokens.service.js';

const linkTo = (name: string): string => link(DEFAULT_PROJECT, 'x-auth', 'tokens', name);

@Controller('1.0/x-auth/tokens')
export class AuthTokensController {
  constructor(@Inject(AuthTokensService) private readonly tokens: AuthTokensService) {}

  @Get()
  async list(@ListQueryOf query: ListQuery): Promise<Reply> {
    return listReply(await this.tokens.list(), query, ({ name }) => linkTo(name));
  }

  @Post()
  async create(@CallerOf caller: Caller, @Json(AuthTokensPostSchema) post: AuthTokensPost): Promise<Reply> {
    return created(linkTo(post.name), await this.tokens.create(caller, post));
  }

  @Get(':name')
  async get(@PathName('name') name: string): Promise<Reply> {
    return sync(await this.tokens.get(name));
  }

  @Delete(':name')
  async remove(@CallerOf caller: Caller, @PathName('name') name: string): Promise<Reply> {
    await this.tokens.remove(caller, name);
    return sync();
  }
}
