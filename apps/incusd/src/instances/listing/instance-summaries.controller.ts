import { Controller, Get, Inject } from '@nestjs/common';
import type { FastifyRequest } from 'fastify';
import type { Caller } from '../../core/access/caller.js';
import { compressedSync } from '../../core/http/compressed-reply.js';
import type { Reply } from '../../core/http/reply.js';
import { CallerOf, HttpRequest, QueryOf, refuseProjectOfAll } from '../../core/http/request.js';
import { InstanceSummaries } from './instance-summaries.service.js';

@Controller('1.0/x-instances')
export class InstanceSummariesController {
  constructor(@Inject(InstanceSummaries) private readonly summaries: InstanceSummaries) {}

  @Get()
  async list(@CallerOf caller: Caller, @QueryOf query: URLSearchParams, @HttpRequest request: FastifyRequest): Promise<Reply> {
    refuseProjectOfAll(query);
    return compressedSync(await this.summaries.list(caller, query.getAll('name')), request.headers['accept-encoding']);
  }
}
