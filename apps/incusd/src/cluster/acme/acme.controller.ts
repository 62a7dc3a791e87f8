import { Controller, Get, Inject } from '@nestjs/common';
import { RouteConfig } from '@nestjs/platform-fastify';
import { notFound } from '@incus/base/fault.js';
import { type AnswerTo, Serves } from '../../core/http/internal-route.js';
import { raw, type Reply, sync } from '../../core/http/reply.js';
import { PathName } from '../../core/http/request.js';
import type { RequestOf } from '../../core/member/internal-calls.js';
import { CHALLENGE_PATH, ChallengeResponder } from './challenge-responder.js';
import { ProviderCheck } from './provider-check.js';

@Controller()
export class AcmeController {
  constructor(
    @Inject(ChallengeResponder) private readonly responder: ChallengeResponder,
    @Inject(ProviderCheck) private readonly providers: ProviderCheck,
  ) {}

  @Get(`${CHALLENGE_PATH}/:token`)
  @RouteConfig({ anonymous: true })
  async challenge(@PathName('token') token: string): Promise<Reply> {
    const answer = await this.responder.answer(token);
    if (answer === '') throw notFound('Challenge not found');
    return raw({ body: answer, contentType: 'text/plain' });
  }

  @Serves('acmeOrder')
  async order({ member, open }: RequestOf<'acmeOrder'>): Promise<AnswerTo<'acmeOrder'>> {
    if (open) return sync(await this.responder.open(member));
    this.responder.close(member);
    return sync('');
  }

  @Serves('acmeProvider')
  async provider({ provider }: RequestOf<'acmeProvider'>): Promise<AnswerTo<'acmeProvider'>> {
    return sync(await this.providers.lackOf(provider));
  }

  @Serves('acmeAnswer')
  async answer({ token }: RequestOf<'acmeAnswer'>): Promise<AnswerTo<'acmeAnswer'>> {
    return sync(await this.responder.ownAnswer(token));
  }
}
