import { Controller, Delete, Get, Inject, Patch, Post, Put } from '@nestjs/common';
import type { FastifyRequest } from 'fastify';
import type { NetworkAddressSetPost, NetworkAddressSetPut, NetworkAddressSetsPost } from '@incus/api/networks/network-address-set.js';
import {
  NetworkAddressSetPostSchema,
  NetworkAddressSetPutPatchSchema,
  NetworkAddressSetPutSchema,
  NetworkAddressSetsPostSchema,
} from '@incus/api/networks/network-address-set.schema.js';
import { type Caller, DEFAULT_PROJECT, link } from '../../core/access/caller.js';
import { listReply } from '../../core/http/list.js';
import { mergePatch } from '../../core/http/patch.js';
import { checkIfMatch, created, type Reply, sync } from '../../core/http/reply.js';
import { CallerOf, HttpRequest, Json, type ListQuery, ListQueryOf, PathName } from '../../core/http/request.js';
import { addressSetEtag, NetworkAddressSetsService } from './network-address-sets.service.js';

@Controller('1.0/network-address-sets')
export class NetworkAddressSetsController {
  constructor(@Inject(NetworkAddressSetsService) private readonly sets: NetworkAddressSetsService) {}

  @Get()
  async list(@CallerOf caller: Caller, @ListQueryOf query: ListQuery): Promise<Reply> {
    return listReply(await this.sets.list(caller), query, (set) => link(DEFAULT_PROJECT, 'network-address-sets', set.name));
  }

  @Post()
  async create(@CallerOf caller: Caller, @Json(NetworkAddressSetsPostSchema) post: NetworkAddressSetsPost): Promise<Reply> {
    const { project } = await this.sets.create(caller, post);
    return created(link(project, 'network-address-sets', post.name));
  }

  @Get(':name')
  async get(@CallerOf caller: Caller, @PathName('name') name: string): Promise<Reply> {
    const set = await this.sets.get(caller, name);
    return sync(set, addressSetEtag(set));
  }

  @Put(':name')
  async put(
    @CallerOf caller: Caller,
    @HttpRequest request: FastifyRequest,
    @PathName('name') name: string,
    @Json(NetworkAddressSetPutSchema) put: NetworkAddressSetPut,
  ): Promise<Reply> {
    await this.sets.update(caller, name, (current) => {
      checkIfMatch(request, addressSetEtag(current));
      return put;
    });
    return sync();
  }

  @Patch(':name')
  async patch(
    @CallerOf caller: Caller,
    @HttpRequest request: FastifyRequest,
    @PathName('name') name: string,
    @Json(NetworkAddressSetPutPatchSchema) patch: Partial<NetworkAddressSetPut>,
  ): Promise<Reply> {
    await this.sets.update(caller, name, (current) => {
      checkIfMatch(request, addressSetEtag(current));
      const { description, addresses, config = {} } = current;
      return mergePatch({ description, addresses, config }, patch);
    });
    return sync();
  }

  @Post(':name')
  async rename(
    @CallerOf caller: Caller,
    @PathName('name') name: string,
    @Json(NetworkAddressSetPostSchema) post: NetworkAddressSetPost,
  ): Promise<Reply> {
    const { project } = await this.sets.rename(caller, name, post.name);
    return created(link(project, 'network-address-sets', post.name));
  }

  @Delete(':name')
  async remove(@CallerOf caller: Caller, @PathName('name') name: string): Promise<Reply> {
    await this.sets.remove(caller, name);
    return sync();
  }
}
