import { Controller, Inject } from '@nestjs/common';
import { type AnswerTo, Serves } from '../../core/http/internal-route.js';
import { sync } from '../../core/http/reply.js';
import { RunDrain } from './run-drain.js';

@Controller()
export class RunDrainController {
  constructor(@Inject(RunDrain) private readonly drain: RunDrain) {}

  @Serves('dropReady')
  async dropReady(): Promise<AnswerTo<'dropReady'>> {
    await this.drain.dropReady();
    return sync();
  }
}
