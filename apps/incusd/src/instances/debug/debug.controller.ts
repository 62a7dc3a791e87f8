import { Controller, Get, Inject, Post } from '@nestjs/common';
import { quote } from '@incus/api/values/go-text.js';
import type { InstanceDebugRepairPost } from '@incus/api/instances/nvram.js';
import { InstanceDebugRepairPostSchema } from '@incus/api/instances/nvram.schema.js';
import { invalid } from '@incus/base/fault.js';
import { canDumpMemory } from '@incus/drivers/instance/capabilities/memory-dump.js';
import type { Caller } from '../../core/access/caller.js';
import { raw, type Reply, sync } from '../../core/http/reply.js';
import { CallerOf, Json, PathName, QueryOf } from '../../core/http/request.js';
import { InstanceRuntime } from '../core/instance-runtime.js';
import { InstancesService } from '../listing/instances.service.js';
import { NvramService } from '../nvram/nvram.service.js';
import { SpecBuilder } from '../spec/spec-builder.js';

@Controller('1.0/instances/:name/debug')
export class DebugController {
  constructor(
    @Inject(InstancesService) private readonly instances: InstancesService,
    @Inject(InstanceRuntime) private readonly runtime: InstanceRuntime,
    @Inject(SpecBuilder) private readonly specs: SpecBuilder,
    @Inject(NvramService) private readonly nvram: NvramService,
  ) {}

  @Post('repair')
  async repair(
    @CallerOf caller: Caller,
    @PathName('name') name: string,
    @Json(InstanceDebugRepairPostSchema) { action }: InstanceDebugRepairPost,
  ): Promise<Reply> {
    if (action === 'rebuild-config-volume') throw invalid('Config volume rebuild is only possible on QCOW2 backed VMs');
    if (action !== 'rebuild-nvram') throw invalid(`Invalid repair action ${quote(action)}`);
    await this.nvram.reset(caller, name);
    return sync();
  }

  @Get('memory')
  async memory(@CallerOf caller: Caller, @PathName('name') name: string, @QueryOf query: URLSearchParams): Promise<Reply> {
    const instance = await this.instances.record(caller, name);
    const driver = this.runtime.driver(instance.type);
    if (!canDumpMemory(driver)) throw invalid('Memory dumps are only supported for virtual machines');
    if (!this.runtime.isRunning(instance.id)) throw invalid('Instance must be running to dump memory');
    return raw({ body: await driver.dumpMemory(this.specs.known(instance), query.get('format') || 'elf') });
  }
}
