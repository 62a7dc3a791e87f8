import { Readable } from 'node:stream';
import { TLSSocket } from 'node:tls';
import { Controller, Get, Inject } from '@nestjs/common';
import { RouteConfig } from '@nestjs/platform-fastify';
import type { FastifyRequest } from 'fastify';
import { isTrue } from '@incus/api/values/go-text.js';
import { joinHostPort } from '@incus/base/host-port.js';
import type { Caller } from '../../core/access/caller.js';
import { fingerprintOf } from '../../core/http/identify.js';
import { plainAddress } from '../../core/http/proxy-protocol.js';
import { raw, type Reply } from '../../core/http/reply.js';
import { CallerOf, HttpRequest, QueryOf } from '../../core/http/request.js';
import { cameToMetricsAddress } from '../../server/https-listener.js';
import { MetricsService } from './metrics.service.js';

@Controller('1.0/metrics')
export class MetricsController {
  constructor(@Inject(MetricsService) private readonly metrics: MetricsService) {}

  /** Who may see figures need not be a client of the API: that is decided in the service. */
  @Get()
  @RouteConfig({ anonymous: true })
  async get(@CallerOf caller: Caller, @HttpRequest request: FastifyRequest, @QueryOf query: URLSearchParams): Promise<Reply> {
    const pieces = await this.metrics.text(caller, certificateOf(request), query.get('project') ?? '', isTrue(query.get('x-once') ?? ''));
    const contentLength = pieces.reduce((sum, { length }) => sum + length, 0);
    return raw({ body: Readable.from(pieces, { objectMode: false }), contentType: 'text/plain', contentLength });
  }

  /** Ours: all members of the cluster, for Prometheus to find them. No envelope: it would not be understood. */
  @Get('targets')
  @RouteConfig({ anonymous: true })
  targets(@CallerOf caller: Caller, @HttpRequest request: FastifyRequest): Reply {
    const body = JSON.stringify(this.metrics.targets(caller, certificateOf(request), metricsAddressOf(request)));
    return raw({ body, contentType: 'application/json' });
  }
}

const certificateOf = ({ raw: { socket } }: FastifyRequest): string => (socket instanceof TLSSocket ? fingerprintOf(socket) : '');

/** The address at which a request has reached the listener for metrics. */
function metricsAddressOf({ raw: request }: FastifyRequest): string | undefined {
  const { localAddress = '', localPort = 0 } = request.socket;
  return cameToMetricsAddress(request) ? joinHostPort(plainAddress(localAddress), localPort) : undefined;
}
