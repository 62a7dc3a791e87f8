import { Controller, Inject } from '@nestjs/common';
import { type AnswerTo, Serves } from '../../core/http/internal-route.js';
import { sync } from '../../core/http/reply.js';
import type { RequestOf } from '../../core/member/internal-calls.js';
import { LocalAdministrators } from './local-administrators.js';

@Controller()
export class LocalAdministratorsController {
  constructor(@Inject(LocalAdministrators) private readonly administrators: LocalAdministrators) {}

  @Serves('socketUser')
  async standing({ name }: RequestOf<'socketUser'>): Promise<AnswerTo<'socketUser'>> {
    return sync(await this.administrators.standingHere(name));
  }
}
