import { Controller, Inject } from '@nestjs/common';
import { type AnswerTo, Serves } from '../../core/http/internal-route.js';
import { sync } from '../../core/http/reply.js';
import type { RequestOf } from '../../core/member/internal-calls.js';
import { SilentPools } from './silent-pools.js';

@Controller()
export class PoolAnswersController {
  constructor(@Inject(SilentPools) private readonly pools: SilentPools) {}

  @Serves('poolAnswers')
  async answers({ pool }: RequestOf<'poolAnswers'>): Promise<AnswerTo<'poolAnswers'>> {
    return sync(await this.pools.answers(pool));
  }
}
