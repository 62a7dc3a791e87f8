import { Controller, Delete, Get, Inject, Patch, Post, Put } from '@nestjs/common';
import type { FastifyRequest } from 'fastify';
import type { NetworkLoadBalancerPut, NetworkLoadBalancersPost } from '@incus/api/networks/network-load-balancer.js';
import {
  NetworkLoadBalancerPutPatchSchema,
  NetworkLoadBalancerPutSchema,
  NetworkLoadBalancersPostSchema,
} from '@incus/api/networks/network-load-balancer.schema.js';
import { type Caller, DEFAULT_PROJECT, link } from '../../core/access/caller.js';
import { listReply } from '../../core/http/list.js';
import { mergePatch } from '../../core/http/patch.js';
import { checkIfMatch, created, type Reply, sync } from '../../core/http/reply.js';
import { CallerOf, HttpRequest, Json, type ListQuery, ListQueryOf, PathName } from '../../core/http/request.js';
import { loadBalancerEtag, LoadBalancersService } from './load-balancers.service.js';

@Controller('1.0/networks/:network/load-balancers')
export class LoadBalancersController {
  constructor(@Inject(LoadBalancersService) private readonly balancers: LoadBalancersService) {}

  @Get()
  async list(@CallerOf caller: Caller, @PathName('network') network: string, @ListQueryOf query: ListQuery): Promise<Reply> {
    const urlOf = (address: string): string => link(DEFAULT_PROJECT, 'networks', network, 'load-balancers', address);
    return listReply(await this.balancers.list(caller, network), query, (balancer) => urlOf(balancer.listen_address));
  }

  @Post()
  async create(
    @CallerOf caller: Caller,
    @PathName('network') network: string,
    @Json(NetworkLoadBalancersPostSchema) post: NetworkLoadBalancersPost,
  ): Promise<Reply> {
    const { project, address } = await this.balancers.create(caller, network, post);
    return created(link(project, 'networks', network, 'load-balancers', address));
  }

  @Get(':address')
  async get(@CallerOf caller: Caller, @PathName('network') network: string, @PathName('address') address: string): Promise<Reply> {
    const balancer = await this.balancers.get(caller, network, address);
    return sync(balancer, loadBalancerEtag(balancer));
  }

  @Get(':address/state')
  async state(@CallerOf caller: Caller, @PathName('network') network: string, @PathName('address') address: string): Promise<Reply> {
    return sync(await this.balancers.state(caller, network, address));
  }

  @Put(':address')
  async put(
    @CallerOf caller: Caller,
    @HttpRequest request: FastifyRequest,
    @PathName('network') network: string,
    @PathName('address') address: string,
    @Json(NetworkLoadBalancerPutSchema) put: NetworkLoadBalancerPut,
  ): Promise<Reply> {
    await this.balancers.update(caller, network, address, (current) => {
      checkIfMatch(request, loadBalancerEtag(current));
      return put;
    });
    return sync();
  }

  @Patch(':address')
  async patch(
    @CallerOf caller: Caller,
    @HttpRequest request: FastifyRequest,
    @PathName('network') network: string,
    @PathName('address') address: string,
    @Json(NetworkLoadBalancerPutPatchSchema) patch: Partial<NetworkLoadBalancerPut>,
  ): Promise<Reply> {
    await this.balancers.update(caller, network, address, (current) => {
      checkIfMatch(request, loadBalancerEtag(current));
      const { description, config, backends, ports } = current;
      return mergePatch({ description, config, backends, ports }, patch);
    });
    return sync();
  }

  @Delete(':address')
  async remove(@CallerOf caller: Caller, @PathName('network') network: string, @PathName('address') address: string): Promise<Reply> {
    await this.balancers.remove(caller, network, address);
    return sync();
  }
}
