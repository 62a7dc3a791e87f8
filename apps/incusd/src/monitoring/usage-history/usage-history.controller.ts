import { Controller, Get, Inject } from '@nestjs/common';
import { invalid } from '@incus/base/fault.js';
import { USAGE_RANGES, type UsageRange } from '@incus/api/host/usage.js';
import { quote } from '@incus/api/values/go-text.js';
import type { Caller } from '../../core/access/caller.js';
import { type AnswerTo, Serves } from '../../core/http/internal-route.js';
import { type Reply, sync } from '../../core/http/reply.js';
import { CallerOf, PathName, QueryOf, refuseProjectOfAll } from '../../core/http/request.js';
import type { RequestOf } from '../../core/member/internal-calls.js';
import { InstanceGlances } from './instance-glances.service.js';
import { OwnGlances } from './own-glances.js';
import { UsageHistoryService } from './usage-history.service.js';

@Controller()
export class UsageHistoryController {
  constructor(
    @Inject(UsageHistoryService) private readonly histories: UsageHistoryService,
    @Inject(InstanceGlances) private readonly glances: InstanceGlances,
    @Inject(OwnGlances) private readonly own: OwnGlances,
  ) {}

  @Get('1.0/x-usage/server')
  async ofServer(@QueryOf query: URLSearchParams): Promise<Reply> {
    return sync(await this.histories.ofServer(rangeOf(query)));
  }

  @Get('1.0/x-usage/instances/:name')
  async ofInstance(@CallerOf caller: Caller, @PathName('name') name: string, @QueryOf query: URLSearchParams): Promise<Reply> {
    return sync(await this.histories.ofInstance(caller, name, rangeOf(query)));
  }

  @Get('1.0/x-instance-glances')
  async listGlances(@CallerOf caller: Caller, @QueryOf query: URLSearchParams): Promise<Reply> {
    refuseProjectOfAll(query);
    return sync(await this.glances.list(caller, query.getAll('name')));
  }

  @Serves('usage')
  async tellUsage(request: RequestOf<'usage'>): Promise<AnswerTo<'usage'>> {
    return sync(await this.histories.tell(request));
  }

  @Serves('glances')
  async tellGlances({ ids }: RequestOf<'glances'>): Promise<AnswerTo<'glances'>> {
    return sync(await this.own.of(ids));
  }
}

/** @throws Fault `invalid` */
function rangeOf(query: URLSearchParams): UsageRange {
  const wanted = query.get('range') || 'hour';
  const range = USAGE_RANGES.find((name) => name === wanted);
  if (range === undefined) throw invalid(`Invalid range ${quote(wanted)}. Use one of ${USAGE_RANGES.join(', ')}`);
  return range;
}
