import { Controller, Delete, Get, Inject, Post } from '@nestjs/common';
import { invalid } from '@incus/base/fault.js';
import { quote } from '@incus/api/values/go-text.js';
import type { InstanceConsolePost } from '@incus/api/instances/instance-console.js';
import { InstanceConsolePostSchema } from '@incus/api/instances/instance-console.schema.js';
import type { Caller } from '../../core/access/caller.js';
import { accepted, raw, type Reply, sync } from '../../core/http/reply.js';
import { CallerOf, Json, PathName, QueryOf } from '../../core/http/request.js';
import { InstancesService } from '../listing/instances.service.js';
import { ConsoleService } from './console.service.js';
import { ScreenService } from './screen.service.js';

@Controller('1.0/instances/:name/console')
export class ConsoleController {
  constructor(
    @Inject(InstancesService) private readonly instances: InstancesService,
    @Inject(ConsoleService) private readonly consoles: ConsoleService,
    @Inject(ScreenService) private readonly screens: ScreenService,
  ) {}

  @Post()
  async connect(
    @CallerOf caller: Caller,
    @PathName('name') name: string,
    @Json(InstanceConsolePostSchema) post: InstanceConsolePost,
  ): Promise<Reply> {
    return accepted(await this.consoles.connect(caller, await this.instances.record(caller, name), post));
  }

  @Get()
  async log(@CallerOf caller: Caller, @PathName('name') name: string, @QueryOf query: URLSearchParams): Promise<Reply> {
    const type = query.get('type') ?? 'log';
    const instance = await this.instances.record(caller, name);
    if (type === 'vga') return raw({ body: await this.screens.picture(instance), contentType: 'image/png' });
    if (type !== 'log') throw invalid(`Unknown console type ${quote(type)}`);
    const text = await this.consoles.log(instance);
    // Incus 6.0 sends an empty log as application/json, unless a log file exists.
    const isNothing = text.length === 0 && !(await this.consoles.isKept(instance));
    return raw({ body: text, contentLength: text.length, ...(isNothing ? { contentType: 'application/json' } : {}) });
  }

  @Delete()
  async clear(@CallerOf caller: Caller, @PathName('name') name: string): Promise<Reply> {
    await this.consoles.clearLog(await this.instances.record(caller, name));
    return sync();
  }
}
