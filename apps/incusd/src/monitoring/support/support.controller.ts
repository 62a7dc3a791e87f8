import { Controller, Get, Inject } from '@nestjs/common';
import type { Caller } from '../../core/access/caller.js';
import { type AnswerTo, Serves } from '../../core/http/internal-route.js';
import { raw, type Reply, sync } from '../../core/http/reply.js';
import { CallerOf } from '../../core/http/request.js';
import { MemberFiles } from './member-files.js';
import { SupportService } from './support.service.js';

/** `/1.0/x-support-bundle`, for administrators only. */
@Controller()
export class SupportController {
  constructor(
    @Inject(SupportService) private readonly support: SupportService,
    @Inject(MemberFiles) private readonly own: MemberFiles,
  ) {}

  @Get('1.0/x-support-bundle')
  async get(@CallerOf caller: Caller): Promise<Reply> {
    return raw({ body: await this.support.bundle(caller), contentType: 'application/gzip', fileName: 'incus-support.tar.gz' });
  }

  @Serves('supportFiles')
  async files(@CallerOf caller: Caller): Promise<AnswerTo<'supportFiles'>> {
    return sync(await this.own.collect(caller));
  }
}
