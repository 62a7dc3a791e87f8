import { Inject, Injectable } from '@nestjs/common';
import { Fault, invalid } from '@incus/base/fault.js';
import { coded } from '@incus/base/standard-refusal.js';
import type { InstanceStatePut } from '@incus/api/instances/instance-state.js';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import { isOfRun } from '@incus/api/instances/lifetime.js';
import { type Caller, link } from '../../core/access/caller.js';
import { type ThisMember, ThisMemberOf } from '../../core/member/this-member.js';
import type { Operation } from '../../core/operations/operation.js';
import { OperationsService } from '../../core/operations/operations.service.js';
import { InstanceRuntime } from '../core/instance-runtime.js';
import { SavedMemory } from '../guest/saved-state.js';
import { NetworkOutlook } from '../ports/network-outlook.js';
import { InstancePowerService } from './instance-power.service.js';
import { actionOf, DESCRIPTIONS, waitsForGuest } from './power-actions.js';

/** Validates the power requests of the API and runs them as operations. A refused request for one instance creates no operation. */
@Injectable()
export class PowerOperations {
  constructor(
    @Inject(InstancePowerService) private readonly power: InstancePowerService,
    @Inject(OperationsService) private readonly operations: OperationsService,
    @Inject(InstanceRuntime) private readonly runtime: InstanceRuntime,
    @Inject(SavedMemory) private readonly memory: SavedMemory,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @Inject(NetworkOutlook) private readonly outlook: NetworkOutlook,
  ) {}

  /** `PUT /1.0/instances/{name}/state` */
  changeOne(caller: Caller, instance: InstanceRecord, put: InstanceStatePut): Operation {
    this.check(instance, put);
    return this.begin(caller, instance.project, [instance], put, (signal) => this.apply(caller, instance, put, signal));
  }

  /** The work for one instance, within an operation of the caller. A refusal fails only this instance. */
  async apply(caller: Caller, instance: InstanceRecord, put: InstanceStatePut, signal: AbortSignal): Promise<void> {
    this.check(instance, put);
    await this.power.apply(caller, instance, put, signal);
    if (put.action === 'start' || put.action === 'restart') await this.outlook.warn(caller, instance);
  }

  begin(
    caller: Caller,
    project: string,
    instances: readonly InstanceRecord[],
    put: InstanceStatePut,
    work: (signal: AbortSignal) => Promise<void>,
  ): Operation {
    return this.operations.begin(caller, {
      description: DESCRIPTIONS[actionOf(put)],
      project,
      resources: instances.length === 0 ? {} : { instances: instances.map((one) => link(one.project, 'instances', one.name)) },
      outlastsDrain: true,
      run: (operation, signal) => {
        operation.allowCancel(this.isCancellable(put, instances));
        return work(signal);
      },
    });
  }

  /** @throws Fault on an evacuated member, except for a stop, and if the instance cannot save or resume its memory as requested */
  check(instance: InstanceRecord, put: InstanceStatePut): void {
    const action = actionOf(put);
    // An evacuation waits for the runs that were placed here before it began.
    const isAwaited = this.thisMember.isEvacuating && isOfRun(instance.config);
    if (action !== 'stop' && this.thisMember.isEvacuated && !isAwaited)
      throw new Fault('forbidden', 'Cluster member is evacuated', coded('member-evacuated'));
    if (put.stateful && (action === 'start' || action === 'stop')) this.memory.require(instance, action);
    if (put.stateful && action === 'stop' && instance.ephemeral && instance.type === 'container')
      throw invalid('A stop deletes an ephemeral container, so it cannot keep its memory');
  }

  private isCancellable(put: InstanceStatePut, instances: readonly InstanceRecord[]): boolean {
    // After a cancel the guest may still power off, which would delete an ephemeral instance.
    if (put.action === 'restart' && instances.some(({ ephemeral }) => ephemeral)) return false;
    return waitsForGuest(put) && instances.some(({ id }) => this.runtime.isActive(id));
  }
}
