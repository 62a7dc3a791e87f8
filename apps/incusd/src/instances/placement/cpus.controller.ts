import { Controller, Inject } from '@nestjs/common';
import { type AnswerTo, Serves } from '../../core/http/internal-route.js';
import { sync } from '../../core/http/reply.js';
import type { RequestOf } from '../../core/member/internal-calls.js';
import { ClusterCpus } from './cluster-cpus.service.js';

/** Tells other members about the CPUs of this host and of its VMs. */
@Controller()
export class CpusController {
  constructor(@Inject(ClusterCpus) private readonly cpus: ClusterCpus) {}

  @Serves('cpus')
  async reportCpus({ ids }: RequestOf<'cpus'>): Promise<AnswerTo<'cpus'>> {
    return sync(await this.cpus.report(ids));
  }
}
