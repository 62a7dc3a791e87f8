import { Controller, Inject } from '@nestjs/common';
import { type AnswerTo, Serves } from '../http/internal-route.js';
import { sync } from '../http/reply.js';
import type { RequestOf } from '../member/internal-calls.js';
import { SilentPools } from './silent-pools.js';

@Controller()
export class PoolAnswersController {
  constructor(@Inject(SilentPools) private readonly pools: SilentPools) {}

  @Serves('poolAnswers')
  async answers({ pool }: RequestOf<'poolAnswers'>): Promise<AnswerTo<'poolAnswers'>> {
    return sync(await this.pools.answers(pool));
  }
}
