import { Inject, Injectable } from '@nestjs/common';
import { Fault, messageOf } from '@incus/base/fault.js';
import { unreachable } from '@incus/base/invariant.js';
import type { InstanceAction, InstanceStatePut } from '@incus/api/instances/instance-state.js';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import { type Caller, link } from '../../access/caller.js';
import { type ThisMember, ThisMemberOf } from '../../member/this-member.js';
import type { Operation } from '../../operations/operation.js';
import { OperationsService } from '../../operations/operations.service.js';
import { InstanceRuntime } from '../core/instance-runtime.js';
import { GuestProblems } from '../guest/guest-problems.js';
import { SavedMemory } from '../guest/saved-state.js';
import { InstancePowerService } from './instance-power.service.js';
import { actionOf, DESCRIPTIONS, waitsForGuest } from './power-actions.js';
import { RemotePower } from './remote-power.js';

/** Validates the power requests of the API and runs them as operations. A refused request creates no operation. */
@Injectable()
export class PowerOperations {
  constructor(
    @Inject(InstancePowerService) private readonly power: InstancePowerService,
    @Inject(OperationsService) private readonly operations: OperationsService,
    @Inject(InstanceRuntime) private readonly runtime: InstanceRuntime,
    @Inject(GuestProblems) private readonly problems: GuestProblems,
    @Inject(SavedMemory) private readonly memory: SavedMemory,
    @Inject(RemotePower) private readonly remote: RemotePower,
    @ThisMemberOf private readonly thisMember: ThisMember,
  ) {}

  /** `PUT /1.0/instances/{name}/state` */
  changeOne(caller: Caller, instance: InstanceRecord, put: InstanceStatePut): Operation {
    return this.begin(caller, instance.project, [instance], put, (signal) => this.power.apply(caller, instance, put, signal));
  }

  /** `PUT /1.0/instances`: changes the instances in parallel, skips those in the wanted state, and reports all failures together. */
  changeAll(caller: Caller, all: readonly InstanceRecord[], put: InstanceStatePut): Operation {
    const instances = all.filter((one) => !this.remote.isRemote(one) && this.needs(one.id, actionOf(put)));
    const others = all.filter((one) => this.remote.isRemote(one));
    return this.begin(caller, caller.project, instances, put, async (signal) => {
      const [results, elsewhere] = await Promise.all([
        Promise.allSettled(instances.map((instance) => this.power.apply(caller, instance, put, signal))),
        this.remote.change(caller, others, put, signal).catch((error: unknown) => [messageOf(error)]),
      ]);
      const failures = results.flatMap((result, index) =>
        result.status === 'rejected' ? [`${instances[index]?.name ?? ''}: ${messageOf(result.reason)}`] : [],
      );
      failures.push(...elsewhere);
      if (failures.length > 0) throw new Fault('internal', failures.join('\n'));
    });
  }

  private begin(
    caller: Caller,
    project: string,
    instances: readonly InstanceRecord[],
    put: InstanceStatePut,
    work: (signal: AbortSignal) => Promise<void>,
  ): Operation {
    const action = actionOf(put);
    if (action !== 'stop' && this.thisMember.isEvacuated) throw new Fault('forbidden', 'Cluster member is evacuated');
    if (put.stateful && (action === 'start' || action === 'stop')) for (const instance of instances) this.memory.require(instance, action);
    return this.operations.begin(caller, {
      description: DESCRIPTIONS[action],
      project,
      resources: instances.length === 0 ? {} : { instances: instances.map((one) => link(one.project, 'instances', one.name)) },
      outlastsDrain: true,
      run: (operation, signal) => {
        operation.allowCancel(this.isCancellable(put, instances));
        return work(signal);
      },
    });
  }

  private needs(id: number, action: InstanceAction): boolean {
    const isRunning = this.runtime.isRunning(id);
    switch (action) {
      case 'start':
        return !isRunning;
      case 'stop':
      case 'restart':
        return isRunning;
      case 'freeze':
        return isRunning && !this.runtime.isFrozen(id);
      case 'unfreeze':
        return this.runtime.isFrozen(id) || this.problems.isHalted(id);
      default:
        return unreachable(action, 'action');
    }
  }

  private isCancellable(put: InstanceStatePut, instances: readonly InstanceRecord[]): boolean {
    // After a cancel the guest may still power off, which would delete an ephemeral instance.
    if (put.action === 'restart' && instances.some(({ ephemeral }) => ephemeral)) return false;
    return waitsForGuest(put) && instances.some(({ id }) => this.runtime.isActive(id));
  }
}
