import { Controller, Inject, Post } from '@nestjs/common';
import type { VerificationPost } from '@incus/api/server/verification.js';
import { VerificationPostSchema } from '@incus/api/server/verification.schema.js';
import type { Caller } from '../../core/access/caller.js';
import { type AnswerTo, Serves } from '../../core/http/internal-route.js';
import { type Reply, sync } from '../../core/http/reply.js';
import { CallerOf, Json } from '../../core/http/request.js';
import type { RequestOf } from '../../core/member/internal-calls.js';
import { VerificationService } from './verification.service.js';

/** `/1.0/x-verify`, for administrators only: it names the objects of all projects. */
@Controller()
export class VerificationController {
  constructor(@Inject(VerificationService) private readonly verification: VerificationService) {}

  @Post('1.0/x-verify')
  async verify(@CallerOf caller: Caller, @Json(VerificationPostSchema) post: VerificationPost): Promise<Reply> {
    return sync(await this.verification.verify(caller, post));
  }

  @Serves('verify')
  async verifyHere(order: RequestOf<'verify'>, @CallerOf caller: Caller): Promise<AnswerTo<'verify'>> {
    return sync(await this.verification.verifyHere(order, caller.signal));
  }
}
