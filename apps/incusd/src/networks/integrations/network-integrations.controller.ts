import { Controller, Delete, Get, Inject, Patch, Post, Put } from '@nestjs/common';
import type { FastifyRequest } from 'fastify';
import type { NetworkIntegrationPost, NetworkIntegrationPut, NetworkIntegrationsPost } from '@incus/api/networks/network-integration.js';
import {
  NetworkIntegrationPostSchema,
  NetworkIntegrationPutPatchSchema,
  NetworkIntegrationPutSchema,
  NetworkIntegrationsPostSchema,
} from '@incus/api/networks/network-integration.schema.js';
import { type Caller, DEFAULT_PROJECT, link } from '../../core/access/caller.js';
import { listReply } from '../../core/http/list.js';
import { mergePatch } from '../../core/http/patch.js';
import { checkIfMatch, created, type Reply, sync } from '../../core/http/reply.js';
import { CallerOf, HttpRequest, Json, type ListQuery, ListQueryOf, PathName } from '../../core/http/request.js';
import { integrationEtag, NetworkIntegrationsService } from './network-integrations.service.js';

const urlOf = (name: string): string => link(DEFAULT_PROJECT, 'network-integrations', name);

@Controller('1.0/network-integrations')
export class NetworkIntegrationsController {
  constructor(@Inject(NetworkIntegrationsService) private readonly integrations: NetworkIntegrationsService) {}

  @Get()
  async list(@CallerOf caller: Caller, @ListQueryOf query: ListQuery): Promise<Reply> {
    return listReply(await this.integrations.list(caller), query, (integration) => urlOf(integration.name));
  }

  @Post()
  async create(@CallerOf caller: Caller, @Json(NetworkIntegrationsPostSchema) post: NetworkIntegrationsPost): Promise<Reply> {
    await this.integrations.create(caller, post);
    return created(urlOf(post.name));
  }

  @Get(':name')
  async get(@CallerOf caller: Caller, @PathName('name') name: string): Promise<Reply> {
    const integration = await this.integrations.get(caller, name);
    return sync(integration, integrationEtag(integration));
  }

  @Put(':name')
  async put(
    @CallerOf caller: Caller,
    @HttpRequest request: FastifyRequest,
    @PathName('name') name: string,
    @Json(NetworkIntegrationPutSchema) put: NetworkIntegrationPut,
  ): Promise<Reply> {
    await this.integrations.update(caller, name, (current) => {
      checkIfMatch(request, integrationEtag(current));
      return put;
    });
    return sync();
  }

  @Patch(':name')
  async patch(
    @CallerOf caller: Caller,
    @HttpRequest request: FastifyRequest,
    @PathName('name') name: string,
    @Json(NetworkIntegrationPutPatchSchema) patch: Partial<NetworkIntegrationPut>,
  ): Promise<Reply> {
    await this.integrations.update(caller, name, (current) => {
      checkIfMatch(request, integrationEtag(current));
      return mergePatch({ description: current.description, config: current.config }, patch);
    });
    return sync();
  }

  @Post(':name')
  async rename(
    @CallerOf caller: Caller,
    @PathName('name') name: string,
    @Json(NetworkIntegrationPostSchema) post: NetworkIntegrationPost,
  ): Promise<Reply> {
    await this.integrations.rename(caller, name, post.name);
    return created(urlOf(post.name));
  }

  @Delete(':name')
  async remove(@CallerOf caller: Caller, @PathName('name') name: string): Promise<Reply> {
    await this.integrations.remove(caller, name);
    return sync();
  }
}
