import { Controller, Inject } from '@nestjs/common';
import { type AnswerTo, Serves } from '../http/internal-route.js';
import { sync } from '../http/reply.js';
import type { RequestOf } from '../member/internal-calls.js';
import { StalledMembers } from './stalled-members.js';

@Controller()
export class LeasesController {
  constructor(@Inject(StalledMembers) private readonly members: StalledMembers) {}

  @Serves('confirmLease')
  async confirm({ node }: RequestOf<'confirmLease'>): Promise<AnswerTo<'confirmLease'>> {
    return sync({ lease_ms: (await this.members.confirmLease(node)) ?? null });
  }
}
