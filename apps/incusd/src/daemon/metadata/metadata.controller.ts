import { Controller, Get } from '@nestjs/common';
import { RouteConfig } from '@nestjs/platform-fastify';
import { type Reply, sync } from '../../core/http/reply.js';
import { configurationMetadata } from './config-metadata.js';

@Controller('1.0/metadata')
export class MetadataController {
  /** Made for the first request: most daemons are never asked for it. */
  private configuration: ReturnType<typeof configurationMetadata> | undefined;

  /** For everybody, as the documentation is. */
  @Get('configuration')
  @RouteConfig({ anonymous: true })
  show(): Reply {
    this.configuration ??= configurationMetadata();
    return sync(this.configuration);
  }
}
