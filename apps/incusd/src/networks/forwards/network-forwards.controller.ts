import { Controller, Delete, Get, Inject, Patch, Post, Put } from '@nestjs/common';
import type { FastifyRequest } from 'fastify';
import type { NetworkForwardPut, NetworkForwardsPost } from '@incus/api/networks/network-forward.js';
import {
  NetworkForwardPutPatchSchema,
  NetworkForwardPutSchema,
  NetworkForwardsPostSchema,
} from '@incus/api/networks/network-forward.schema.js';
import { type Caller, DEFAULT_PROJECT, link } from '../../core/access/caller.js';
import { listReply } from '../../core/http/list.js';
import { mergePatch } from '../../core/http/patch.js';
import { checkIfMatch, created, type Reply, sync } from '../../core/http/reply.js';
import { CallerOf, HttpRequest, Json, type ListQuery, ListQueryOf, PathName, QueryOf } from '../../core/http/request.js';
import { networkForwardEtag, NetworkForwardsService } from './network-forwards.service.js';

@Controller('1.0/networks/:network/forwards')
export class NetworkForwardsController {
  constructor(@Inject(NetworkForwardsService) private readonly forwards: NetworkForwardsService) {}

  @Get()
  async list(@CallerOf caller: Caller, @PathName('network') network: string, @ListQueryOf query: ListQuery): Promise<Reply> {
    const urlOf = (address: string): string => link(DEFAULT_PROJECT, 'networks', network, 'forwards', address);
    return listReply(await this.forwards.list(caller, network), query, (forward) => urlOf(forward.listen_address));
  }

  @Post()
  async create(
    @CallerOf caller: Caller,
    @PathName('network') network: string,
    @Json(NetworkForwardsPostSchema) post: NetworkForwardsPost,
  ): Promise<Reply> {
    const { project, address } = await this.forwards.create(caller, network, post);
    return created(link(project, 'networks', network, 'forwards', address));
  }

  @Get(':address')
  async get(
    @CallerOf caller: Caller,
    @PathName('network') network: string,
    @PathName('address') address: string,
    @QueryOf query: URLSearchParams,
  ): Promise<Reply> {
    const forward = await this.forwards.get(caller, network, address, (query.get('target') ?? '') !== '');
    return sync(forward, networkForwardEtag(forward));
  }

  @Put(':address')
  async put(
    @CallerOf caller: Caller,
    @HttpRequest request: FastifyRequest,
    @PathName('network') network: string,
    @PathName('address') address: string,
    @Json(NetworkForwardPutSchema) put: NetworkForwardPut,
  ): Promise<Reply> {
    await this.forwards.update(caller, network, address, (current) => {
      checkIfMatch(request, networkForwardEtag(current));
      return put;
    });
    return sync();
  }

  /** As in Incus, the configuration is merged, omitted ports stay, and an omitted description is cleared. */
  @Patch(':address')
  async patch(
    @CallerOf caller: Caller,
    @HttpRequest request: FastifyRequest,
    @PathName('network') network: string,
    @PathName('address') address: string,
    @Json(NetworkForwardPutPatchSchema) patch: Partial<NetworkForwardPut>,
  ): Promise<Reply> {
    await this.forwards.update(caller, network, address, (current) => {
      checkIfMatch(request, networkForwardEtag(current));
      const { description, config, ports } = current;
      return mergePatch({ description, config, ports }, patch);
    });
    return sync();
  }

  @Delete(':address')
  async remove(@CallerOf caller: Caller, @PathName('network') network: string, @PathName('address') address: string): Promise<Reply> {
    await this.forwards.remove(caller, network, address);
    return sync();
  }
}
