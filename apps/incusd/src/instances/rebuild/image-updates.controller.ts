import { Controller, Get, Inject } from '@nestjs/common';
import type { Caller } from '../../core/access/caller.js';
import { type Reply, sync } from '../../core/http/reply.js';
import { CallerOf, QueryOf } from '../../core/http/request.js';
import { ImageUpdates } from './image-updates.service.js';

@Controller('1.0/x-image-updates')
export class ImageUpdatesController {
  constructor(@Inject(ImageUpdates) private readonly updates: ImageUpdates) {}

  @Get()
  async list(@CallerOf caller: Caller, @QueryOf query: URLSearchParams): Promise<Reply> {
    return sync(await this.updates.list(caller, query.getAll('name')));
  }
}
