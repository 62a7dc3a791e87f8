import { Controller, Delete, Get, Inject, Patch, Post, Put } from '@nestjs/common';
import { RouteConfig } from '@nestjs/platform-fastify';
import type { FastifyRequest } from 'fastify';
import type { ImagePut } from '@incus/api/images/image.js';
import { ImagePutPatchSchema, ImagePutSchema } from '@incus/api/images/image.schema.js';
import { imageEtag } from '@incus/api/server/etag-values.js';
import { type Caller, DEFAULT_PROJECT, link } from '../../core/access/caller.js';
import { listReply } from '../../core/http/list.js';
import { accepted, checkIfMatch, type Reply, sync } from '../../core/http/reply.js';
import { CallerOf, HttpRequest, Json, type ListQuery, ListQueryOf, PathName, QueryOf } from '../../core/http/request.js';
import { ImagesService } from './images.service.js';
import { ImageRefreshService } from './remote/image-refresh.service.js';

@Controller('1.0/images')
export class ImagesController {
  constructor(
    @Inject(ImagesService) private readonly images: ImagesService,
    @Inject(ImageRefreshService) private readonly refreshes: ImageRefreshService,
  ) {}

  /** Links in the list carry no project: so Incus has it. */
  @Get()
  @RouteConfig({ anonymous: true })
  async list(@CallerOf caller: Caller, @ListQueryOf query: ListQuery): Promise<Reply> {
    const needsObjects = query.recursion > 0 || query.filter !== '';
    const images = needsObjects ? await this.images.list(caller) : await this.images.fingerprints(caller);
    return listReply<{ readonly fingerprint: string }>(images, query, (image) => link(DEFAULT_PROJECT, 'images', image.fingerprint));
  }

  @Get(':fingerprint')
  @RouteConfig({ anonymous: true })
  async get(@CallerOf caller: Caller, @PathName('fingerprint') prefix: string, @QueryOf query: URLSearchParams): Promise<Reply> {
    const { image } = await this.images.get(caller, prefix, query.get('secret') ?? '');
    return sync(image, imageEtag(image));
  }

  @Put(':fingerprint')
  async put(
    @CallerOf caller: Caller,
    @HttpRequest request: FastifyRequest,
    @PathName('fingerprint') prefix: string,
    @Json(ImagePutSchema) put: ImagePut,
  ): Promise<Reply> {
    await this.images.replace(caller, prefix, (current) => {
      checkIfMatch(request, imageEtag(current));
      return put;
    });
    return sync();
  }

  @Patch(':fingerprint')
  async patch(
    @CallerOf caller: Caller,
    @HttpRequest request: FastifyRequest,
    @PathName('fingerprint') prefix: string,
    @Json(ImagePutPatchSchema) patch: Partial<ImagePut>,
  ): Promise<Reply> {
    await this.images.patch(caller, prefix, patch, (current) => checkIfMatch(request, imageEtag(current)));
    return sync();
  }

  @Delete(':fingerprint')
  async remove(@CallerOf caller: Caller, @PathName('fingerprint') prefix: string): Promise<Reply> {
    return accepted(await this.images.remove(caller, prefix));
  }

  @Post(':fingerprint/secret')
  async createSecret(@CallerOf caller: Caller, @PathName('fingerprint') prefix: string): Promise<Reply> {
    return accepted(await this.images.createSecret(caller, prefix));
  }

  @Post(':fingerprint/refresh')
  async refresh(@CallerOf caller: Caller, @PathName('fingerprint') prefix: string): Promise<Reply> {
    return accepted(await this.refreshes.refresh(caller, prefix));
  }
}
