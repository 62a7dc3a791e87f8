import { Controller, Get, Head, Inject, Patch, Put } from '@nestjs/common';
import { RouteConfig } from '@nestjs/platform-fastify';
import type { FastifyRequest } from 'fastify';
import { notFound } from '@incus/base/fault.js';
import { coded } from '@incus/base/standard-refusal.js';
import type { ServerPut } from '@incus/api/server/server.js';
import { ServerPutPatchSchema, ServerPutSchema } from '@incus/api/server/server.schema.js';
import { Locks } from '@incus/base/locks.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { type Caller, isTrusted } from '../core/access/caller.js';
import { Settings } from '../core/config/settings.js';
import { checkIfMatch, redirect, type Reply, sync } from '../core/http/reply.js';
import { CallerOf, HttpRequest, Json, QueryOf } from '../core/http/request.js';
import { hasSite } from '../core/web-pages/site.js';
import { type MemberName, MemberNameOf } from '../core/member/member-name.js';
import { ServerService } from './server.service.js';
import { ServerConfigService } from './server-config.service.js';
import { ServerConfigUpdate } from './server-config-update.service.js';

@Controller()
export class ServerController {
  private readonly conditional = new Locks();

  constructor(
    @Inject(ServerService) private readonly server: ServerService,
    @Inject(ServerConfigService) private readonly stored: ServerConfigService,
    @Inject(ServerConfigUpdate) private readonly updates: ServerConfigUpdate,
    @MemberNameOf private readonly memberName: MemberName,
    @Settings private readonly settings: Settings,
  ) {}

  /** Browsers, which all call themselves Gecko or like it, are led to the web interface. */
  @Get()
  @RouteConfig({ anonymous: true, linked: true })
  async versions(@HttpRequest request: FastifyRequest): Promise<Reply> {
    const isBrowser = (request.headers['user-agent'] ?? '').includes('Gecko');
    return isBrowser && (await hasSite(this.settings.webInterface.folder)) ? redirect('/ui/') : sync(['/1.0']);
  }

  @Head()
  @RouteConfig({ anonymous: true, linked: true })
  versionsHead(@HttpRequest request: FastifyRequest): Promise<Reply> {
    return this.versions(request);
  }

  @Get('1.0')
  @RouteConfig({ anonymous: true })
  async show(@CallerOf caller: Caller, @QueryOf query: URLSearchParams): Promise<Reply> {
    const target = query.get('target') ?? '';
    // Somebody else's was passed on already.
    if (target !== '' && target !== 'none' && target !== this.memberName())
      throw notFound('Cluster member not found', coded('missing cluster member'));
    return sync(await this.server.show(caller), isTrusted(caller) ? this.stored.configFor(caller) : undefined);
  }

  @Put('1.0')
  async put(@CallerOf caller: Caller, @HttpRequest request: FastifyRequest, @Json(ServerPutSchema) put: ServerPut): Promise<Reply> {
    await this.update(caller, request, put.config, 'replace');
    return sync();
  }

  @Patch('1.0')
  async patch(
    @CallerOf caller: Caller,
    @HttpRequest request: FastifyRequest,
    @Json(ServerPutPatchSchema) patch: Partial<ServerPut>,
  ): Promise<Reply> {
    await this.update(caller, request, patch.config ?? {}, 'patch');
    return sync();
  }

  private update(caller: Caller, request: FastifyRequest, changes: ConfigMap, mode: 'replace' | 'patch'): Promise<void> {
    const update = (): Promise<void> => this.updates.update(caller, changes, mode, (current) => checkIfMatch(request, current));
    // The keys of this member are stored after the transaction, which therefore cannot decide between two requests.
    return request.headers['if-match'] ? this.conditional.run('config', update) : update();
  }
}
