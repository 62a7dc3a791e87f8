import { Controller, Delete, Get, Inject, Patch, Post, Put } from '@nestjs/common';
import { RouteConfig } from '@nestjs/platform-fastify';
import type { FastifyRequest } from 'fastify';
import type { ImageMetadata } from '@incus/api/images/image-metadata.js';
import { ImageMetadataPatchSchema, ImageMetadataSchema } from '@incus/api/images/image-metadata.schema.js';
import type { Caller } from '../../core/access/caller.js';
import { readAll } from '../../core/http/body.js';
import { checkIfMatch, raw, type Reply, sync } from '../../core/http/reply.js';
import { keepBody } from '../../core/http/repeated-requests.js';
import { CallerOf, HttpRequest, Json, PathName, QueryOf } from '../../core/http/request.js';
import { etagOfMetadata, InstanceMetadataService, type ShownMetadata, TEMPLATE_BYTES_MAX } from './instance-metadata.service.js';

@Controller('1.0/instances/:instance/metadata')
export class InstanceMetadataController {
  constructor(@Inject(InstanceMetadataService) private readonly metadata: InstanceMetadataService) {}

  @Get()
  async get(@CallerOf caller: Caller, @PathName('instance') instance: string): Promise<Reply> {
    const found = await this.metadata.get(caller, instance);
    return found === undefined ? sync(merged(this.metadata.empty, {})) : sync(merged(found, {}), etagOfMetadata(found));
  }

  @Put()
  async put(
    @CallerOf caller: Caller,
    @HttpRequest request: FastifyRequest,
    @PathName('instance') instance: string,
    @Json(ImageMetadataSchema) put: ImageMetadata,
  ): Promise<Reply> {
    await this.metadata.update(caller, instance, (current) => {
      checkIfMatch(request, etagOfMetadata(current));
      return put;
    });
    return sync();
  }

  @Patch()
  async patch(
    @CallerOf caller: Caller,
    @HttpRequest request: FastifyRequest,
    @PathName('instance') instance: string,
    @Json(ImageMetadataPatchSchema) patch: Partial<ImageMetadata>,
  ): Promise<Reply> {
    await this.metadata.update(caller, instance, (current) => {
      checkIfMatch(request, etagOfMetadata(current));
      return merged(current, patch);
    });
    return sync();
  }

  @Get('templates')
  async templates(@CallerOf caller: Caller, @PathName('instance') instance: string, @QueryOf query: URLSearchParams): Promise<Reply> {
    const name = query.get('path') ?? '';
    if (name === '') return sync(await this.metadata.templates(caller, instance));
    const { content, modifiedMs } = await this.metadata.template(caller, instance, name);
    const headers = { 'accept-ranges': 'bytes', 'last-modified': new Date(modifiedMs).toUTCString() };
    return raw({ body: content, contentLength: content.length, fileName: name, headers });
  }

  @Post('templates')
  @RouteConfig({ body: 'stream' })
  async putTemplate(
    @CallerOf caller: Caller,
    @HttpRequest request: FastifyRequest,
    @PathName('instance') instance: string,
    @QueryOf query: URLSearchParams,
  ): Promise<Reply> {
    const content = keepBody(request, await readAll((request.body ?? []) as AsyncIterable<Buffer>, TEMPLATE_BYTES_MAX));
    await this.metadata.putTemplate(caller, instance, query.get('path') ?? '', content);
    return sync();
  }

  @Delete('templates')
  async removeTemplate(@CallerOf caller: Caller, @PathName('instance') instance: string, @QueryOf query: URLSearchParams): Promise<Reply> {
    await this.metadata.removeTemplate(caller, instance, query.get('path') ?? '');
    return sync();
  }
}

/** Without nulls. Maps are merged by key, everything else is replaced; templates of one path are replaced as a whole. */
function merged(current: ShownMetadata, patch: Partial<ImageMetadata>): ImageMetadata {
  const templates = Object.entries(current.templates ?? {}).map(
    ([path, template]) =>
      [path, template === null ? null : { ...template, when: template.when ?? [], properties: template.properties ?? {} }] as const,
  );
  return {
    architecture: patch.architecture ?? current.architecture,
    creation_date: patch.creation_date ?? current.creation_date,
    expiry_date: patch.expiry_date ?? current.expiry_date,
    properties: { ...current.properties, ...patch.properties },
    templates: { ...Object.fromEntries(templates), ...patch.templates },
  };
}
