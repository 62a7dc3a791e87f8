import { Controller, Post } from '@nestjs/common';
import { type AnswerTo, Serves } from '../core/http/internal-route.js';
import { type Reply, sync } from '../core/http/reply.js';
import { type TrustedClock, TrustedClockOf } from '../core/member/trusted-clock.js';

/** `/1.0/x-clock`: the time that this member trusts. */
@Controller()
export class ClockController {
  constructor(@TrustedClockOf private readonly clock: TrustedClock) {}

  @Post('1.0/x-clock/accept')
  async accept(): Promise<Reply> {
    await this.clock.accept();
    return sync();
  }

  @Serves('clock')
  time(): AnswerTo<'clock'> {
    return sync(this.clock.nowMs());
  }
}
