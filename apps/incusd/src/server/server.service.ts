import { Inject, Injectable } from '@nestjs/common';
import type { Server, ServerUntrusted } from '@incus/api/server/server.js';
import { type Caller, isTrusted } from '../core/access/caller.js';
import { oidcSettings } from '../core/access/oidc-settings.js';
import { supportedExtensions } from './supported-extensions.js';
import { ServerConfigService } from './server-config.service.js';
import { EnvironmentService } from './environment.service.js';

/** `GET /1.0`: what this server is and what it can do. */
@Injectable()
export class ServerService {
  constructor(
    @Inject(ServerConfigService) private readonly stored: ServerConfigService,
    @Inject(EnvironmentService) private readonly environment: EnvironmentService,
  ) {}

  async show(caller: Caller): Promise<Server | ServerUntrusted> {
    if (!isTrusted(caller)) return this.untrusted();
    return {
      ...this.untrusted(),
      config: this.stored.configFor(caller),
      auth: 'trusted',
      auth_user_name: caller.requestor.username,
      auth_user_method: caller.requestor.protocol,
      environment: await this.environment.describe(caller),
    };
  }

  private untrusted(): ServerUntrusted {
    return {
      config: {},
      api_extensions: [...supportedExtensions()],
      api_status: 'stable',
      api_version: '1.0',
      auth: 'untrusted',
      public: false,
      auth_methods: oidcSettings(this.stored.values()) === undefined ? ['tls'] : ['tls', 'oidc'],
    };
  }
}
