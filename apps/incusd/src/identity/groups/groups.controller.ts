import { Controller, Delete, Get, Inject, Patch, Post, Put } from '@nestjs/common';
import type { FastifyRequest } from 'fastify';
import { ALLOW_ROOT, type AuthGroupPost, type AuthGroupPut, type AuthGroupsPost } from '@incus/api/access/auth-group.js';
import {
  AuthGroupPostSchema,
  AuthGroupPutPatchSchema,
  AuthGroupPutSchema,
  AuthGroupsPostSchema,
} from '@incus/api/access/auth-group.schema.js';
import { isTrue } from '@incus/api/values/go-text.js';
import { type Caller, DEFAULT_PROJECT, link } from '../../core/access/caller.js';
import { filteredSlices, listReply } from '../../core/http/list.js';
import { streamed } from '../../core/http/streamed-list.js';
import { mergePatch } from '../../core/http/patch.js';
import { checkIfMatch, created, type Reply, sync } from '../../core/http/reply.js';
import { CallerOf, HttpRequest, Json, type ListQuery, ListQueryOf, PathName, QueryOf } from '../../core/http/request.js';
import { AuthGroupsService } from './groups.service.js';

const linkTo = (name: string): string => link(DEFAULT_PROJECT, 'x-auth', 'groups', name);

@Controller('1.0/x-auth')
export class AuthGroupsController {
  constructor(@Inject(AuthGroupsService) private readonly groups: AuthGroupsService) {}

  @Get('identities')
  async identities(@ListQueryOf query: ListQuery): Promise<Reply> {
    return streamed(filteredSlices(await this.groups.identities(), query.filter));
  }

  @Get('groups')
  async list(@ListQueryOf query: ListQuery): Promise<Reply> {
    return listReply(await this.groups.list(), query, ({ name }) => linkTo(name));
  }

  @Post('groups')
  async create(
    @CallerOf caller: Caller,
    @QueryOf query: URLSearchParams,
    @Json(AuthGroupsPostSchema) post: AuthGroupsPost,
  ): Promise<Reply> {
    await this.groups.create(caller, post, isTrue(query.get(ALLOW_ROOT)));
    return created(linkTo(post.name));
  }

  @Get('groups/:name')
  async get(@PathName('name') name: string): Promise<Reply> {
    const group = await this.groups.get(name);
    return sync(group, group);
  }

  @Put('groups/:name')
  async put(
    @CallerOf caller: Caller,
    @HttpRequest request: FastifyRequest,
    @PathName('name') name: string,
    @QueryOf query: URLSearchParams,
    @Json(AuthGroupPutSchema) put: AuthGroupPut,
  ): Promise<Reply> {
    await this.groups.update(caller, name, isTrue(query.get(ALLOW_ROOT)), (current) => {
      checkIfMatch(request, current);
      return put;
    });
    return sync();
  }

  @Patch('groups/:name')
  async patch(
    @CallerOf caller: Caller,
    @HttpRequest request: FastifyRequest,
    @PathName('name') name: string,
    @QueryOf query: URLSearchParams,
    @Json(AuthGroupPutPatchSchema) patch: Partial<AuthGroupPut>,
  ): Promise<Reply> {
    await this.groups.update(caller, name, isTrue(query.get(ALLOW_ROOT)), (current) => {
      checkIfMatch(request, current);
      return mergePatch<AuthGroupPut>(current, patch);
    });
    return sync();
  }

  @Post('groups/:name')
  async rename(@CallerOf caller: Caller, @PathName('name') name: string, @Json(AuthGroupPostSchema) post: AuthGroupPost): Promise<Reply> {
    await this.groups.rename(caller, name, post.name);
    return created(linkTo(post.name));
  }

  @Delete('groups/:name')
  async remove(@CallerOf caller: Caller, @PathName('name') name: string): Promise<Reply> {
    await this.groups.remove(caller, name);
    return sync();
  }
}
