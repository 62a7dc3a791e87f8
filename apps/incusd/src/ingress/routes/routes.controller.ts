import { Controller, Delete, Get, Inject } from '@nestjs/common';
import type { Caller } from '../../core/access/caller.js';
import { type Reply, sync } from '../../core/http/reply.js';
import { CallerOf, QueryOf, refuseProjectOfAll } from '../../core/http/request.js';
import { streamed } from '../../core/http/streamed-list.js';
import { inTurns } from '../../core/sliced-read.js';
import { KeptLocksService } from './kept-locks.service.js';
import { RouteLogs } from './route-logs.js';
import { RoutesService } from './routes.service.js';

@Controller('1.0')
export class RoutesController {
  constructor(
    @Inject(RoutesService) private readonly routes: RoutesService,
    @Inject(RouteLogs) private readonly logs: RouteLogs,
    @Inject(KeptLocksService) private readonly locks: KeptLocksService,
  ) {}

  @Get('x-routes')
  async list(@CallerOf caller: Caller, @QueryOf query: URLSearchParams): Promise<Reply> {
    refuseProjectOfAll(query);
    return streamed(inTurns(await this.routes.list(caller, query.get('instance') ?? '', query.get('route') ?? '')));
  }

  @Get('x-route-locks')
  async listLocks(@CallerOf caller: Caller, @QueryOf query: URLSearchParams): Promise<Reply> {
    refuseProjectOfAll(query);
    return sync(await this.locks.list(caller));
  }

  @Delete('x-route-locks')
  async removeLock(@CallerOf caller: Caller, @QueryOf query: URLSearchParams): Promise<Reply> {
    await this.locks.remove(caller, query.get('route') ?? '');
    return sync();
  }

  @Get('x-route-log')
  async log(@CallerOf caller: Caller, @QueryOf query: URLSearchParams): Promise<Reply> {
    return sync(await this.logs.list(caller, query.get('route') ?? '', query.get('limit') ?? ''));
  }
}
