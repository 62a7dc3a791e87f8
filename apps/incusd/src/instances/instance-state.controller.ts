import { Controller, Get, Inject, Put } from '@nestjs/common';
import type { InstanceStatePut } from '@incus/api/instances/instance-state.js';
import { InstanceStatePutSchema } from '@incus/api/instances/instance-state.schema.js';
import type { Caller } from '../core/access/caller.js';
import { accepted, type Reply, sync } from '../core/http/reply.js';
import { CallerOf, Json, PathName } from '../core/http/request.js';
import { PowerOperations } from './lifecycle/power-operations.service.js';
import { InstancesService } from './listing/instances.service.js';
import { InstanceStateService } from './listing/instance-state.service.js';

@Controller('1.0/instances/:name/state')
export class InstanceStateController {
  constructor(
    @Inject(InstancesService) private readonly instances: InstancesService,
    @Inject(InstanceStateService) private readonly states: InstanceStateService,
    @Inject(PowerOperations) private readonly power: PowerOperations,
  ) {}

  @Get()
  async get(@CallerOf caller: Caller, @PathName('name') name: string): Promise<Reply> {
    return sync(await this.states.state(await this.instances.record(caller, name)));
  }

  @Put()
  async put(@CallerOf caller: Caller, @PathName('name') name: string, @Json(InstanceStatePutSchema) put: InstanceStatePut): Promise<Reply> {
    return accepted(this.power.changeOne(caller, await this.instances.record(caller, name), put));
  }
}
