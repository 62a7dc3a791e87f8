import { Controller, Get, Inject, Post, Put } from '@nestjs/common';
import { Fault } from '@incus/base/fault.js';
import { isTrue } from '@incus/api/values/go-text.js';
import { type Reply, sync, unavailable } from '../core/http/reply.js';
import { Json, QueryOf } from '../core/http/request.js';
import type { Lifecycle } from '../core/lifecycle.js';
import { LifecycleOf } from '../core/lifecycle.js';
import { SqlQuerySchema, type SqlQuery } from './sql.schema.js';
import { SqlService } from './sql.service.js';

/** What the command line's `admin` commands talk to. Local callers only; the HTTP layer sees to that. */
@Controller('internal')
export class InternalController {
  constructor(
    @LifecycleOf private readonly lifecycle: Lifecycle,
    @Inject(SqlService) private readonly sql: SqlService,
  ) {}

  @Get('ready')
  ready(): Reply {
    if (this.lifecycle.phase === 'starting') return unavailable(`Daemon is not ready yet${this.lifecycle.reason}`);
    if (this.lifecycle.phase !== 'ready') return unavailable('Shutting down');
    if (this.lifecycle.instancesAreStarting) return unavailable('Instances are starting');
    return sync();
  }

  /** As when the host goes down: instances and networks end too. Answers when they have: who asked may then pull the plug. */
  @Put('shutdown')
  async shutdown(@QueryOf query: URLSearchParams): Promise<Reply> {
    const force = isTrue(query.get('force'));
    if (!this.lifecycle.requestStop({ force, host: true })) throw new Fault('too-many', 'Shutdown already in progress');
    await this.lifecycle.ended;
    return sync();
  }

  /** For a staged recovery, which takes effect at a start. Instances keep running. */
  @Put('restart')
  restart(): Reply {
    if (!this.lifecycle.requestStop({ force: false, host: false, restarts: true }))
      throw new Fault('too-many', 'Shutdown already in progress');
    return sync();
  }

  /** Lets the garbage collector run, where the process was started with it exposed: file handles in tests are counted. */
  @Get('debug/gc')
  collectGarbage(): Reply {
    (globalThis as { gc?: () => void }).gc?.();
    return sync();
  }

  @Get('sql')
  async dump(@QueryOf query: URLSearchParams): Promise<Reply> {
    // 6.0 asks with `schema=1`, later releases with `dump=1`.
    const schemaOnly = query.get('schema') === '1' || query.get('dump') === '1';
    const content = schemaOnly ? 'schema' : query.get('dump') === '2' ? 'names' : 'all';
    return sync({ text: await this.sql.dump(query.get('database') ?? '', content) });
  }

  @Post('sql')
  async query(@Json(SqlQuerySchema) query: SqlQuery): Promise<Reply> {
    return sync(await this.sql.query(query.database, query.query));
  }
}
