import { Controller, Get, Inject, Post } from '@nestjs/common';
import { RouteConfig } from '@nestjs/platform-fastify';
import type { ImageExportPost } from '@incus/api/images/image.js';
import { ImageExportPostSchema } from '@incus/api/images/image.schema.js';
import type { Caller } from '../../core/access/caller.js';
import { accepted, raw, type Reply } from '../../core/http/reply.js';
import { CallerOf, Json, PathName, QueryOf } from '../../core/http/request.js';
import { ImageExportService, typeHeader } from './image-export.service.js';
import { fileReply } from '../../core/http/file-reply.js';
import { ImagesService } from './images.service.js';
import { ImagePushService } from './remote/image-push.service.js';

/** The image files, as they came in. */
@Controller('1.0/images/:fingerprint/export')
export class ImageExportController {
  constructor(
    @Inject(ImagesService) private readonly images: ImagesService,
    @Inject(ImageExportService) private readonly exports: ImageExportService,
    @Inject(ImagePushService) private readonly pushes: ImagePushService,
  ) {}

  @Get()
  @RouteConfig({ anonymous: true })
  async export(@CallerOf caller: Caller, @PathName('fingerprint') prefix: string, @QueryOf query: URLSearchParams): Promise<Reply> {
    const { record } = await this.images.get(caller, prefix, query.get('secret') ?? '');
    const prepared = await this.exports.prepare(caller, record);
    const headers = typeHeader(record);
    if (prepared.kind === 'single') return fileReply({ path: prepared.path, fileName: prepared.filename }, headers);
    return raw({ body: prepared.body(), contentType: prepared.contentType, contentLength: prepared.sizeBytes, headers });
  }

  /** Pushing to another server. */
  @Post()
  async push(
    @CallerOf caller: Caller,
    @PathName('fingerprint') prefix: string,
    @Json(ImageExportPostSchema) post: ImageExportPost,
  ): Promise<Reply> {
    return accepted(await this.pushes.push(caller, prefix, post));
  }
}
