import { Controller, Inject } from '@nestjs/common';
import { type AnswerTo, Serves } from '../../core/http/internal-route.js';
import { sync } from '../../core/http/reply.js';
import type { RequestOf } from '../../core/member/internal-calls.js';
import { PlacementClaims } from './placement-claims.js';

@Controller()
export class PlacementClaimsController {
  constructor(@Inject(PlacementClaims) private readonly claims: PlacementClaims) {}

  @Serves('claimMember')
  claim(claim: RequestOf<'claimMember'>): AnswerTo<'claimMember'> {
    return sync(this.claims.grant(claim));
  }
}
