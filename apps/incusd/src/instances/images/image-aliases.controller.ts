import { Controller, Delete, Get, Inject, Patch, Post, Put } from '@nestjs/common';
import { RouteConfig } from '@nestjs/platform-fastify';
import type { FastifyRequest } from 'fastify';
import { Fault } from '@incus/base/fault.js';
import type { ImageAliasesEntryPost, ImageAliasesEntryPut, ImageAliasesPost } from '@incus/api/images/image-alias.js';
import {
  ImageAliasesEntryPostSchema,
  ImageAliasesEntryPutPatchSchema,
  ImageAliasesEntryPutSchema,
  ImageAliasesPostSchema,
} from '@incus/api/images/image-alias.schema.js';
import { type Caller, DEFAULT_PROJECT, link } from '../../core/access/caller.js';
import { checkIfMatch, created, type Reply, sync } from '../../core/http/reply.js';
import { CallerOf, HttpRequest, Json, type ListQuery, ListQueryOf, PathName } from '../../core/http/request.js';
import { ImageAliasesService } from './image-aliases.service.js';

/** Names may contain slashes, escaped or not: everything after `aliases/` is the name. */
@Controller('1.0/images/aliases')
export class ImageAliasesController {
  constructor(@Inject(ImageAliasesService) private readonly aliases: ImageAliasesService) {}

  /** Links in the list carry no project, and there is no filter: so Incus has it. */
  @Get()
  async list(@CallerOf caller: Caller, @ListQueryOf query: ListQuery): Promise<Reply> {
    const aliases = await this.aliases.list(caller);
    return sync(query.recursion > 0 ? aliases : aliases.map((alias) => link(DEFAULT_PROJECT, 'images', 'aliases', alias.name)));
  }

  @Post()
  async create(@CallerOf caller: Caller, @Json(ImageAliasesPostSchema) post: ImageAliasesPost): Promise<Reply> {
    await this.aliases.create(caller, post);
    return created(link(caller.project, 'images', 'aliases', post.name), null);
  }

  /** Without these three, `aliases` would be taken for the fingerprint of an image. */
  @Put()
  putAll(): never {
    throw new Fault('not-implemented', 'not implemented');
  }

  @Patch()
  patchAll(): never {
    return this.putAll();
  }

  @Delete()
  removeAll(): never {
    return this.putAll();
  }

  @Get('*')
  @RouteConfig({ anonymous: true })
  async get(@CallerOf caller: Caller, @PathName('*') name: string): Promise<Reply> {
    const alias = await this.aliases.get(caller, name);
    return sync(alias, alias);
  }

  @Put('*')
  async put(
    @CallerOf caller: Caller,
    @HttpRequest request: FastifyRequest,
    @PathName('*') name: string,
    @Json(ImageAliasesEntryPutSchema) put: ImageAliasesEntryPut,
  ): Promise<Reply> {
    await this.aliases.update(caller, name, (current) => {
      checkIfMatch(request, current);
      return put;
    });
    return sync();
  }

  @Patch('*')
  async patch(
    @CallerOf caller: Caller,
    @HttpRequest request: FastifyRequest,
    @PathName('*') name: string,
    @Json(ImageAliasesEntryPutPatchSchema) patch: Partial<ImageAliasesEntryPut>,
  ): Promise<Reply> {
    await this.aliases.update(caller, name, (current) => {
      checkIfMatch(request, current);
      return { target: patch.target ?? current.target, description: patch.description ?? current.description };
    });
    return sync();
  }

  @Post('*')
  async rename(
    @CallerOf caller: Caller,
    @PathName('*') name: string,
    @Json(ImageAliasesEntryPostSchema) post: ImageAliasesEntryPost,
  ): Promise<Reply> {
    await this.aliases.rename(caller, name, post.name);
    return created(link(caller.project, 'images', 'aliases', post.name), null);
  }

  @Delete('*')
  async remove(@CallerOf caller: Caller, @PathName('*') name: string): Promise<Reply> {
    await this.aliases.remove(caller, name);
    return sync();
  }
}
