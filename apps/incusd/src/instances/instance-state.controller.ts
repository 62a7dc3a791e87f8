import { Controller, Get, Inject, Put } from '@nestjs/common';
import type { InstanceStatePut } from '@incus/api/instances/instance-state.js';
import { InstanceStatePutSchema } from '@incus/api/instances/instance-state.schema.js';
import { type Caller, link } from '../access/caller.js';
import { accepted, type Reply, sync } from '../http/reply.js';
import { CallerOf, Json, PathName } from '../http/request.js';
import { OperationsService } from '../operations/operations.service.js';
import { InstancePowerService } from './lifecycle/instance-power.service.js';
import { InstancesService } from './listing/instances.service.js';
import { InstanceStateService } from './listing/instance-state.service.js';

@Controller('1.0/instances/:name/state')
export class InstanceStateController {
  constructor(
    @Inject(InstancesService) private readonly instances: InstancesService,
    @Inject(InstanceStateService) private readonly states: InstanceStateService,
    @Inject(InstancePowerService) private readonly power: InstancePowerService,
    @Inject(OperationsService) private readonly operations: OperationsService,
  ) {}

  @Get()
  async get(@CallerOf caller: Caller, @PathName('name') name: string): Promise<Reply> {
    return sync(await this.states.state(await this.instances.record(caller, name)));
  }

  @Put()
  async put(@CallerOf caller: Caller, @PathName('name') name: string, @Json(InstanceStatePutSchema) put: InstanceStatePut): Promise<Reply> {
    const record = await this.instances.record(caller, name);
    this.power.check(put, [record]);
    const operation = this.operations.begin(caller, {
      description: this.power.describe(put),
      project: record.project,
      resources: { instances: [link(record.project, 'instances', record.name)] },
      outlastsDrain: true,
      run: (running, signal) => {
        running.allowCancel(this.power.isCancellable(put, [record]));
        return this.power.apply(caller, record, put, signal);
      },
    });
    return accepted(operation);
  }
}
