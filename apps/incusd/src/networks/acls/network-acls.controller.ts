import { Controller, Delete, Get, Inject, Patch, Post, Put } from '@nestjs/common';
import type { FastifyRequest } from 'fastify';
import type { NetworkAclPost, NetworkAclPut, NetworkAclsPost } from '@incus/api/networks/network-acl.js';
import { NetworkAclPostSchema, NetworkAclPutSchema, NetworkAclsPostSchema } from '@incus/api/networks/network-acl.schema.js';
import { type Caller, DEFAULT_PROJECT, link } from '../../core/access/caller.js';
import { listReply } from '../../core/http/list.js';
import { checkIfMatch, created, raw, type Reply, sync } from '../../core/http/reply.js';
import { CallerOf, HttpRequest, Json, type ListQuery, ListQueryOf, PathName } from '../../core/http/request.js';
import { networkAclEtag, NetworkAclsService } from './network-acls.service.js';
import { isRoutedHere } from '../../core/member/witness-routing.js';
import { type Peers, PeersOf } from '../../core/member/peers.js';

@Controller('1.0/network-acls')
export class NetworkAclsController {
  constructor(
    @Inject(NetworkAclsService) private readonly acls: NetworkAclsService,
    @PeersOf private readonly peers: Peers,
  ) {}

  /** Incus leaves the project out of the links in lists. */
  @Get()
  async list(@CallerOf caller: Caller, @ListQueryOf query: ListQuery): Promise<Reply> {
    return listReply(await this.acls.list(caller), query, (acl) => link(DEFAULT_PROJECT, 'network-acls', acl.name));
  }

  @Post()
  async create(@CallerOf caller: Caller, @Json(NetworkAclsPostSchema) post: NetworkAclsPost): Promise<Reply> {
    const { project } = await this.acls.create(caller, post);
    return created(link(project, 'network-acls', post.name));
  }

  @Get(':name')
  async get(@CallerOf caller: Caller, @PathName('name') name: string): Promise<Reply> {
    const acl = await this.acls.get(caller, name);
    return sync(acl, networkAclEtag(acl));
  }

  @Put(':name')
  async put(
    @CallerOf caller: Caller,
    @HttpRequest request: FastifyRequest,
    @PathName('name') name: string,
    @Json(NetworkAclPutSchema) put: NetworkAclPut,
  ): Promise<Reply> {
    await this.acls.update(caller, name, (current) => {
      checkIfMatch(request, networkAclEtag(current));
      return put;
    });
    return sync();
  }

  /** As in Incus, only the configuration is merged. Rules and description are replaced, even if the request omits them. */
  @Patch(':name')
  async patch(
    @CallerOf caller: Caller,
    @HttpRequest request: FastifyRequest,
    @PathName('name') name: string,
    @Json(NetworkAclPutSchema) patch: NetworkAclPut,
  ): Promise<Reply> {
    await this.acls.update(caller, name, (current) => {
      checkIfMatch(request, networkAclEtag(current));
      return { ...patch, config: { ...current.config, ...patch.config } };
    });
    return sync();
  }

  @Post(':name')
  async rename(@CallerOf caller: Caller, @PathName('name') name: string, @Json(NetworkAclPostSchema) post: NetworkAclPost): Promise<Reply> {
    const { project } = await this.acls.rename(caller, name, post.name);
    return created(link(project, 'network-acls', post.name));
  }

  @Delete(':name')
  async remove(@CallerOf caller: Caller, @PathName('name') name: string): Promise<Reply> {
    await this.acls.remove(caller, name);
    return sync();
  }

  @Get(':name/log')
  async log(@CallerOf caller: Caller, @PathName('name') name: string): Promise<Reply> {
    const entries = await this.acls.log(caller, name);
    return isRoutedHere(caller, this.peers) ? sync(entries) : raw({ body: entries.map((entry) => `${entry}\n`).join('') });
  }
}
