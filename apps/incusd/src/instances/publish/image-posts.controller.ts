import { Controller, Inject, Post } from '@nestjs/common';
import { RouteConfig } from '@nestjs/platform-fastify';
import type { FastifyRequest } from 'fastify';
import { decode } from '@incus/api/values/decode.js';
import { ImagesPostSchema } from '@incus/api/images/image.schema.js';
import { type Caller, requireTrusted } from '../../core/access/caller.js';
import { accepted, acceptedElsewhere, type Reply } from '../../core/http/reply.js';
import { keepBody } from '../../core/http/repeated-requests.js';
import { CallerOf, HttpRequest } from '../../core/http/request.js';
import { ImageUploadService } from '../images/image-upload.service.js';
import { uploadBodyOf } from '../images/upload-body.js';
import { uploadHeaders } from '../images/upload-headers.js';
import { ImagePostService } from './image-post.service.js';
import { PublishForwarder } from './publish-forwarder.js';

/** Every way to get a new image: uploaded, downloaded, copied, or published from an instance. */
@Controller('1.0/images')
export class ImagePostsController {
  constructor(
    @Inject(ImageUploadService) private readonly uploads: ImageUploadService,
    @Inject(ImagePostService) private readonly posts: ImagePostService,
    @Inject(PublishForwarder) private readonly forwarder: PublishForwarder,
  ) {}

  @Post()
  @RouteConfig({ anonymous: true, body: 'stream' })
  async create(@CallerOf caller: Caller, @HttpRequest request: FastifyRequest): Promise<Reply> {
    const headers = uploadHeaders(request.raw);
    const pushed = this.uploads.admit(caller, headers);
    const body = await uploadBodyOf(request, headers.contentType);
    if (body.kind === 'upload') return accepted(await this.uploads.receive(caller, headers, body.stream, pushed));
    requireTrusted(caller);
    const post = decode(ImagesPostSchema, keepBody(request, body.value));
    const elsewhere = await this.forwarder.forward(caller, post);
    return elsewhere === undefined ? accepted(this.posts.create(caller, post)) : acceptedElsewhere(elsewhere);
  }
}
