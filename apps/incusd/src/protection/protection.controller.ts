import { Controller, Get, Inject } from '@nestjs/common';
import type { Caller } from '../access/caller.js';
import { type AnswerTo, Serves } from '../http/internal-route.js';
import { type Reply, sync } from '../http/reply.js';
import { CallerOf } from '../http/request.js';
import type { RequestOf } from '../member/internal-calls.js';
import { ProtectionService } from './protection.service.js';
import { StartObstacles } from './start-obstacles.js';

@Controller('1.0/x-protection')
export class ProtectionController {
  constructor(@Inject(ProtectionService) private readonly protection: ProtectionService) {}

  @Get()
  async list(@CallerOf caller: Caller): Promise<Reply> {
    return sync(await this.protection.list(caller));
  }
}

@Controller()
export class StartObstaclesController {
  constructor(@Inject(StartObstacles) private readonly obstacles: StartObstacles) {}

  @Serves('startObstacles')
  async of({ ids }: RequestOf<'startObstacles'>): Promise<AnswerTo<'startObstacles'>> {
    return sync(await this.obstacles.of(ids));
  }
}
