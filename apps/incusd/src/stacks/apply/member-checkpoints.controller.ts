import { Controller, Inject } from '@nestjs/common';
import { type AnswerTo, Serves } from '../../core/http/internal-route.js';
import { sync } from '../../core/http/reply.js';
import type { RequestOf } from '../../core/member/internal-calls.js';
import { MemberCheckpoints } from './updates/member-checkpoints.js';

@Controller()
export class MemberCheckpointsController {
  constructor(@Inject(MemberCheckpoints) private readonly checkpoints: MemberCheckpoints) {}

  @Serves('checkpointTask')
  async perform(task: RequestOf<'checkpointTask'>): Promise<AnswerTo<'checkpointTask'>> {
    return sync({ result: await this.checkpoints[task.action](task) });
  }
}
