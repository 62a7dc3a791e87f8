import { Controller, Get, Inject } from '@nestjs/common';
import type { Caller } from '../../core/access/caller.js';
import { type Reply, sync } from '../../core/http/reply.js';
import { CallerOf, QueryOf } from '../../core/http/request.js';
import { ImageCatalogService } from './remote/image-catalog.service.js';

@Controller('1.0/x-image-catalog')
export class ImageCatalogController {
  constructor(@Inject(ImageCatalogService) private readonly catalogs: ImageCatalogService) {}

  @Get()
  async show(@CallerOf caller: Caller, @QueryOf query: URLSearchParams): Promise<Reply> {
    return sync(await this.catalogs.show(caller.project, query.get('server') ?? ''));
  }
}
