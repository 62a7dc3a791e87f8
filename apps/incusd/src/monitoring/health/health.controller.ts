import { Controller, Get, Inject } from '@nestjs/common';
import { type AnswerTo, Serves } from '../../core/http/internal-route.js';
import { type Reply, sync } from '../../core/http/reply.js';
import { OwnFacts } from './facts/own-facts.js';
import { HealthService } from './health.service.js';
import { MemberSurvey } from './facts/member-survey.js';
import { meshEnds } from './mesh-ends.js';

/** `/1.0/x-health`, for administrators only: it names members and the objects of all projects. */
@Controller()
export class HealthController {
  constructor(
    @Inject(HealthService) private readonly health: HealthService,
    @Inject(OwnFacts) private readonly own: OwnFacts,
    @Inject(MemberSurvey) private readonly survey: MemberSurvey,
  ) {}

  @Get('1.0/x-health')
  async get(): Promise<Reply> {
    return sync(await this.health.report());
  }

  @Get('1.0/x-health/meshes')
  async meshes(): Promise<Reply> {
    return sync(meshEnds(await this.survey.read()));
  }

  @Serves('health')
  async facts(): Promise<AnswerTo<'health'>> {
    return sync(await this.own.read());
  }
}
