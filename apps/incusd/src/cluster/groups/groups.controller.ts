import { Controller, Delete, Get, Inject, Patch, Post, Put } from '@nestjs/common';
import type { FastifyRequest } from 'fastify';
import type { ClusterGroup, ClusterGroupPost, ClusterGroupPut, ClusterGroupsPost } from '@incus/api/cluster/cluster.js';
import {
  ClusterGroupPostSchema,
  ClusterGroupPutPatchSchema,
  ClusterGroupPutSchema,
  ClusterGroupsPostSchema,
} from '@incus/api/cluster/cluster.schema.js';
import { fieldOf } from '../../core/http/fixed-fields.js';
import { type Caller, DEFAULT_PROJECT, link } from '../../core/access/caller.js';
import { listReply } from '../../core/http/list.js';
import { mergePatch } from '../../core/http/patch.js';
import { checkIfMatch, created, type Reply, sync } from '../../core/http/reply.js';
import { CallerOf, HttpRequest, Json, type ListQuery, ListQueryOf, PathName } from '../../core/http/request.js';
import { GroupsService } from './groups.service.js';
import { MemberStateService } from '../members/member-state.service.js';

const groupLink = (name: string): string => link(DEFAULT_PROJECT, 'cluster', 'groups', name);
const putOf = ({ description, members, config = {} }: ClusterGroup): ClusterGroupPut => ({ description, members, config });

@Controller('1.0/cluster/groups')
export class GroupsController {
  constructor(@Inject(GroupsService) private readonly groups: GroupsService) {}

  @Get()
  async list(@CallerOf caller: Caller, @ListQueryOf query: ListQuery): Promise<Reply> {
    return listReply(await this.groups.list(caller), query, (group) => groupLink(group.name));
  }

  @Post()
  async create(@CallerOf caller: Caller, @Json(ClusterGroupsPostSchema) post: ClusterGroupsPost): Promise<Reply> {
    await this.groups.create(caller, post);
    return created(groupLink(post.name));
  }

  @Get(':name')
  async get(@CallerOf caller: Caller, @PathName('name') name: string): Promise<Reply> {
    const group = await this.groups.get(caller, name);
    return sync(group, putOf(group));
  }

  @Put(':name')
  async put(
    @CallerOf caller: Caller,
    @HttpRequest request: FastifyRequest,
    @PathName('name') name: string,
    @Json(ClusterGroupPutSchema) put: ClusterGroupPut,
  ): Promise<Reply> {
    const change = (current: ClusterGroup): ClusterGroupPut => {
      checkIfMatch(request, putOf(current));
      return put;
    };
    await this.groups.update(caller, name, change, fieldOf(request.body, 'members') !== undefined);
    return sync();
  }

  @Patch(':name')
  async patch(
    @CallerOf caller: Caller,
    @HttpRequest request: FastifyRequest,
    @PathName('name') name: string,
    @Json(ClusterGroupPutPatchSchema) patch: Partial<ClusterGroupPut>,
  ): Promise<Reply> {
    await this.groups.update(caller, name, (current) => {
      checkIfMatch(request, putOf(current));
      return mergePatch(putOf(current), patch);
    });
    return sync();
  }

  @Post(':name')
  async rename(
    @CallerOf caller: Caller,
    @PathName('name') name: string,
    @Json(ClusterGroupPostSchema) post: ClusterGroupPost,
  ): Promise<Reply> {
    await this.groups.rename(caller, name, post.name);
    return created(groupLink(post.name));
  }

  @Delete(':name')
  async remove(@CallerOf caller: Caller, @PathName('name') name: string): Promise<Reply> {
    await this.groups.remove(caller, name);
    return sync();
  }
}

/** The router forwards this request to the named member. */
@Controller('1.0/cluster/members')
export class MemberStateController {
  constructor(@Inject(MemberStateService) private readonly states: MemberStateService) {}

  @Get(':name/state')
  async get(@PathName('name') name: string): Promise<Reply> {
    return sync(await this.states.get(name));
  }
}
