import { Controller, Inject } from '@nestjs/common';
import { type AnswerTo, Serves } from '../../core/http/internal-route.js';
import { sync } from '../../core/http/reply.js';
import type { RequestOf } from '../../core/member/internal-calls.js';
import { LeaseConfirmations } from './lease-confirmations.js';

@Controller()
export class LeasesController {
  constructor(@Inject(LeaseConfirmations) private readonly confirmations: LeaseConfirmations) {}

  @Serves('confirmLease')
  async confirm({ node }: RequestOf<'confirmLease'>): Promise<AnswerTo<'confirmLease'>> {
    return sync({ lease_ms: (await this.confirmations.confirm(node)) ?? null });
  }
}
