import { Controller, Inject, Post } from '@nestjs/common';
import type { InstanceExecPost } from '@incus/api/instances/instance-exec.js';
import { InstanceExecPostSchema } from '@incus/api/instances/instance-exec.schema.js';
import type { Caller } from '../../core/access/caller.js';
import { accepted, type Reply } from '../../core/http/reply.js';
import { CallerOf, Json, PathName } from '../../core/http/request.js';
import { InstancesService } from '../listing/instances.service.js';
import { ExecService } from './exec.service.js';

@Controller('1.0/instances/:name/exec')
export class ExecController {
  constructor(
    @Inject(InstancesService) private readonly instances: InstancesService,
    @Inject(ExecService) private readonly commands: ExecService,
  ) {}

  @Post()
  async exec(
    @CallerOf caller: Caller,
    @PathName('name') name: string,
    @Json(InstanceExecPostSchema) post: InstanceExecPost,
  ): Promise<Reply> {
    return accepted(await this.commands.exec(caller, await this.instances.record(caller, name), post));
  }
}
