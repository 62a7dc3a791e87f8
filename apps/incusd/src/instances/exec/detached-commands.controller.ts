import { Controller, Delete, Get, Inject, Post } from '@nestjs/common';
import type { DetachedCommandsPost, DetachedSignalPost } from '@incus/api/instances/instance-command.js';
import { DetachedCommandsPostSchema, DetachedSignalPostSchema } from '@incus/api/instances/instance-command.schema.js';
import { type Caller, link } from '../../core/access/caller.js';
import { countOf } from '../../core/http/query-counts.js';
import { created, type Reply, sync } from '../../core/http/reply.js';
import { CallerOf, Json, PathName, QueryOf } from '../../core/http/request.js';
import { InstancesService } from '../listing/instances.service.js';
import { DetachedCommandsService } from './detached-commands.service.js';

@Controller('1.0/instances/:name/x-commands')
export class DetachedCommandsController {
  constructor(
    @Inject(InstancesService) private readonly instances: InstancesService,
    @Inject(DetachedCommandsService) private readonly commands: DetachedCommandsService,
  ) {}

  @Get()
  async list(@CallerOf caller: Caller, @PathName('name') name: string): Promise<Reply> {
    return sync(await this.commands.list(await this.instances.record(caller, name)));
  }

  @Post()
  async start(
    @CallerOf caller: Caller,
    @PathName('name') name: string,
    @Json(DetachedCommandsPostSchema) post: DetachedCommandsPost,
  ): Promise<Reply> {
    const command = await this.commands.start(caller, await this.instances.record(caller, name), post);
    return created(link(caller.project, 'instances', name, 'x-commands', command.id), command);
  }

  @Get(':id')
  async get(@CallerOf caller: Caller, @PathName('name') name: string, @PathName('id') id: string): Promise<Reply> {
    return sync(await this.commands.get(await this.instances.record(caller, name), id));
  }

  @Get(':id/output')
  async output(
    @CallerOf caller: Caller,
    @PathName('name') name: string,
    @PathName('id') id: string,
    @QueryOf query: URLSearchParams,
  ): Promise<Reply> {
    const stdout = countOf('stdout', query.get('stdout'));
    const stderr = countOf('stderr', query.get('stderr'));
    return sync(await this.commands.output(await this.instances.record(caller, name), id, stdout, stderr, query.get('reader') ?? ''));
  }

  @Post(':id/signal')
  async signal(
    @CallerOf caller: Caller,
    @PathName('name') name: string,
    @PathName('id') id: string,
    @Json(DetachedSignalPostSchema) post: DetachedSignalPost,
  ): Promise<Reply> {
    await this.commands.signal(await this.instances.record(caller, name), id, post.signal);
    return sync();
  }

  @Delete(':id')
  async remove(@CallerOf caller: Caller, @PathName('name') name: string, @PathName('id') id: string): Promise<Reply> {
    await this.commands.remove(await this.instances.record(caller, name), id);
    return sync();
  }
}
