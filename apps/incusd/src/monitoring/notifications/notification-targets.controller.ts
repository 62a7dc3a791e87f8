import { Controller, Delete, Get, Inject, Patch, Post, Put } from '@nestjs/common';
import type { FastifyRequest } from 'fastify';
import type { NotificationTarget, NotificationTargetPut, NotificationTargetsPost } from '@incus/api/cluster/notification-target.js';
import {
  NotificationTargetPatchSchema,
  NotificationTargetPutSchema,
  NotificationTargetsPostSchema,
} from '@incus/api/cluster/notification-target.schema.js';
import { type Caller, DEFAULT_PROJECT, link } from '../../core/access/caller.js';
import { listReply } from '../../core/http/list.js';
import { checkIfMatch, created, type Reply, sync } from '../../core/http/reply.js';
import { CallerOf, HttpRequest, Json, type ListQuery, ListQueryOf, PathName } from '../../core/http/request.js';
import { COLLECTION, NotificationTargetsService } from './notification-targets.service.js';

const etagOf = ({ name, description, config }: NotificationTarget) => [name, description, config];

/** For administrators only: findings name the objects of all projects. */
@Controller('1.0/x-notification-targets')
export class NotificationTargetsController {
  constructor(@Inject(NotificationTargetsService) private readonly targets: NotificationTargetsService) {}

  @Get()
  async list(@ListQueryOf query: ListQuery): Promise<Reply> {
    return listReply(await this.targets.list(), query, ({ name }) => link(DEFAULT_PROJECT, COLLECTION, name));
  }

  @Post()
  async create(@CallerOf caller: Caller, @Json(NotificationTargetsPostSchema) post: NotificationTargetsPost): Promise<Reply> {
    await this.targets.create(caller, post);
    return created(link(DEFAULT_PROJECT, COLLECTION, post.name));
  }

  @Get(':name')
  async get(@PathName('name') name: string): Promise<Reply> {
    const target = await this.targets.get(name);
    return sync(target, etagOf(target));
  }

  @Put(':name')
  async put(
    @CallerOf caller: Caller,
    @HttpRequest request: FastifyRequest,
    @PathName('name') name: string,
    @Json(NotificationTargetPutSchema) put: NotificationTargetPut,
  ): Promise<Reply> {
    await this.targets.update(caller, name, (current) => {
      checkIfMatch(request, etagOf(current));
      return put;
    });
    return sync();
  }

  @Patch(':name')
  async patch(
    @CallerOf caller: Caller,
    @HttpRequest request: FastifyRequest,
    @PathName('name') name: string,
    @Json(NotificationTargetPatchSchema) patch: Partial<NotificationTargetPut>,
  ): Promise<Reply> {
    await this.targets.update(caller, name, (current) => {
      checkIfMatch(request, etagOf(current));
      const { description = current.description, config, secrets = {} } = patch;
      return { description, config: { ...current.config, ...config }, secrets };
    });
    return sync();
  }

  @Delete(':name')
  async remove(@CallerOf caller: Caller, @PathName('name') name: string): Promise<Reply> {
    await this.targets.remove(caller, name);
    return sync();
  }

  @Post(':name/test')
  async test(@CallerOf caller: Caller, @PathName('name') name: string): Promise<Reply> {
    await this.targets.test(caller, name);
    return sync();
  }
}
