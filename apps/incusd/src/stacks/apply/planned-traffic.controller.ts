import { Controller, Inject } from '@nestjs/common';
import { type AnswerTo, Serves } from '../../core/http/internal-route.js';
import { sync } from '../../core/http/reply.js';
import type { RequestOf } from '../../core/member/internal-calls.js';
import { PlannedTraffic } from './planned-traffic.js';

@Controller()
export class PlannedTrafficController {
  constructor(@Inject(PlannedTraffic) private readonly traffic: PlannedTraffic) {}

  @Serves('blockedTraffic')
  async judge({ needs }: RequestOf<'blockedTraffic'>): Promise<AnswerTo<'blockedTraffic'>> {
    return sync(await this.traffic.judgeHere(needs));
  }
}
