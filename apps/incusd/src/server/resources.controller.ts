import { Controller, Get, Inject } from '@nestjs/common';
import { type Reply, sync } from '../core/http/reply.js';
import { ResourcesService } from './resources.service.js';

@Controller('1.0/resources')
export class ResourcesController {
  constructor(@Inject(ResourcesService) private readonly resources: ResourcesService) {}

  @Get()
  async get(): Promise<Reply> {
    return sync(await this.resources.get());
  }
}
