import { Controller, Delete, Get, Inject, Patch, Post, Put } from '@nestjs/common';
import type { FastifyRequest } from 'fastify';
import type { NetworkPeerPut, NetworkPeersPost } from '@incus/api/networks/network-peer.js';
import { NetworkPeerPutPatchSchema, NetworkPeerPutSchema, NetworkPeersPostSchema } from '@incus/api/networks/network-peer.schema.js';
import { type Caller, DEFAULT_PROJECT, link } from '../../core/access/caller.js';
import { listReply } from '../../core/http/list.js';
import { mergePatch } from '../../core/http/patch.js';
import { checkIfMatch, created, type Reply, sync } from '../../core/http/reply.js';
import { CallerOf, HttpRequest, Json, type ListQuery, ListQueryOf, PathName } from '../../core/http/request.js';
import { networkPeerEtag, NetworkPeersService } from './network-peers.service.js';

@Controller('1.0/networks/:network/peers')
export class NetworkPeersController {
  constructor(@Inject(NetworkPeersService) private readonly peers: NetworkPeersService) {}

  @Get()
  async list(@CallerOf caller: Caller, @PathName('network') network: string, @ListQueryOf query: ListQuery): Promise<Reply> {
    return listReply(await this.peers.list(caller, network), query, ({ name }) =>
      link(DEFAULT_PROJECT, 'networks', network, 'peers', name),
    );
  }

  @Post()
  async create(
    @CallerOf caller: Caller,
    @PathName('network') network: string,
    @Json(NetworkPeersPostSchema) post: NetworkPeersPost,
  ): Promise<Reply> {
    const { project } = await this.peers.create(caller, network, post);
    return created(link(project, 'networks', network, 'peers', post.name));
  }

  @Get(':name')
  async get(@CallerOf caller: Caller, @PathName('network') network: string, @PathName('name') name: string): Promise<Reply> {
    const peer = await this.peers.get(caller, network, name);
    return sync(peer, networkPeerEtag(peer));
  }

  @Put(':name')
  async put(
    @CallerOf caller: Caller,
    @HttpRequest request: FastifyRequest,
    @PathName('network') network: string,
    @PathName('name') name: string,
    @Json(NetworkPeerPutSchema) put: NetworkPeerPut,
  ): Promise<Reply> {
    await this.peers.update(caller, network, name, (current) => {
      checkIfMatch(request, networkPeerEtag(current));
      return put;
    });
    return sync();
  }

  @Patch(':name')
  async patch(
    @CallerOf caller: Caller,
    @HttpRequest request: FastifyRequest,
    @PathName('network') network: string,
    @PathName('name') name: string,
    @Json(NetworkPeerPutPatchSchema) patch: Partial<NetworkPeerPut>,
  ): Promise<Reply> {
    await this.peers.update(caller, network, name, (current) => {
      checkIfMatch(request, networkPeerEtag(current));
      return mergePatch({ description: current.description, config: current.config }, patch);
    });
    return sync();
  }

  @Delete(':name')
  async remove(@CallerOf caller: Caller, @PathName('network') network: string, @PathName('name') name: string): Promise<Reply> {
    await this.peers.remove(caller, network, name);
    return sync();
  }
}
