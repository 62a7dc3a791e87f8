import { Controller, Get, Inject } from '@nestjs/common';
import type { Caller } from '../../core/access/caller.js';
import { type Reply, sync } from '../../core/http/reply.js';
import { CallerOf } from '../../core/http/request.js';
import { NetworkAllocationsService } from './network-allocations.service.js';

@Controller('1.0/network-allocations')
export class NetworkAllocationsController {
  constructor(@Inject(NetworkAllocationsService) private readonly allocations: NetworkAllocationsService) {}

  @Get()
  async list(@CallerOf caller: Caller): Promise<Reply> {
    return sync(await this.allocations.list(caller));
  }
}
