import { Controller, Inject } from '@nestjs/common';
import { type AnswerTo, Serves } from '../../core/http/internal-route.js';
import { sync } from '../../core/http/reply.js';
import type { RequestOf } from '../../core/member/internal-calls.js';
import { ClusterCpus } from './cluster-cpus.service.js';
import { MemoryObstacles } from './memory-obstacles.js';

/** Tells other members what this host and its guests need for a move with their memory. */
@Controller()
export class CpusController {
  constructor(
    @Inject(ClusterCpus) private readonly cpus: ClusterCpus,
    @Inject(MemoryObstacles) private readonly obstacles: MemoryObstacles,
  ) {}

  @Serves('memoryObstacles')
  async reportObstacles({ ids }: RequestOf<'memoryObstacles'>): Promise<AnswerTo<'memoryObstacles'>> {
    return sync(await this.obstacles.report(ids));
  }

  @Serves('cpus')
  async reportCpus({ ids }: RequestOf<'cpus'>): Promise<AnswerTo<'cpus'>> {
    return sync(await this.cpus.report(ids));
  }
}
