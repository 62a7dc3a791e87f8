import { Controller, Inject } from '@nestjs/common';
import { type AnswerTo, Serves } from '../../core/http/internal-route.js';
import { sync } from '../../core/http/reply.js';
import type { RequestOf } from '../../core/member/internal-calls.js';
import { Handovers } from './handovers.js';

@Controller()
export class HandoversController {
  constructor(@Inject(Handovers) private readonly handovers: Handovers) {}

  @Serves('prepareHandover')
  async prepare({ instance }: RequestOf<'prepareHandover'>): Promise<AnswerTo<'prepareHandover'>> {
    await this.handovers.prepare(instance);
    return sync();
  }

  @Serves('awaitRelease')
  async awaitRelease({ instance }: RequestOf<'awaitRelease'>): Promise<AnswerTo<'awaitRelease'>> {
    return sync({ receipt: await this.handovers.awaitRelease(instance) });
  }
}
