import { Controller, Get, Inject } from '@nestjs/common';
import type { Caller } from '../../core/access/caller.js';
import { type Reply, sync } from '../../core/http/reply.js';
import { CallerOf } from '../../core/http/request.js';
import { ImageRefreshScheduler } from './remote/image-refresh-scheduler.js';

/** For tests and for operators who do not want to wait. Local callers only; the HTTP layer sees to that. */
@Controller('internal')
export class ImageRefreshController {
  constructor(@Inject(ImageRefreshScheduler) private readonly refreshes: ImageRefreshScheduler) {}

  /** Brings all images up to date that are to be, and answers when they are. */
  @Get('debug/image-refresh')
  async refresh(@CallerOf caller: Caller): Promise<Reply> {
    await this.refreshes.updateAll(0, caller.signal);
    return sync();
  }

  @Get('testing/image-refresh')
  refreshAsLaterReleasesCallIt(@CallerOf caller: Caller): Promise<Reply> {
    return this.refresh(caller);
  }
}
