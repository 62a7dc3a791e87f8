import { Controller, Inject } from '@nestjs/common';
import { ingressSettings } from '@incus/api/ingress/settings.js';
import { type AnswerTo, Serves } from '../../core/http/internal-route.js';
import { sync } from '../../core/http/reply.js';
import type { RequestOf } from '../../core/member/internal-calls.js';
import { OwnEntrance } from './own-entrance.js';
import { OwnProxy } from './own-proxy.js';

@Controller()
export class ProxyController {
  constructor(
    @Inject(OwnProxy) private readonly own: OwnProxy,
    @Inject(OwnEntrance) private readonly entrance: OwnEntrance,
  ) {}

  @Serves('tryRoutes')
  async tryRoutes({ routes }: RequestOf<'tryRoutes'>): Promise<AnswerTo<'tryRoutes'>> {
    return sync(await this.entrance.tryRoutes(routes));
  }

  @Serves('routeLog')
  async log({ id, limit }: RequestOf<'routeLog'>): Promise<AnswerTo<'routeLog'>> {
    return sync(await this.entrance.requestsOf(id, limit));
  }

  @Serves('checkProxy')
  async check({ config }: RequestOf<'checkProxy'>): Promise<AnswerTo<'checkProxy'>> {
    const settings = ingressSettings(config);
    if (settings !== undefined) await this.own.requireAble(settings);
    return sync({ absent: settings === undefined ? [] : this.own.absentAddresses(settings) });
  }
}
