import { Inject, Injectable } from '@nestjs/common';
import { Fault, messageOf } from '@incus/base/fault.js';
import { unreachable } from '@incus/base/invariant.js';
import type { InstanceAction, InstanceStatePut } from '@incus/api/instances/instance-state.js';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import type { Caller } from '../../core/access/caller.js';
import type { Operation } from '../../core/operations/operation.js';
import { InstanceRuntime } from '../core/instance-runtime.js';
import { GuestProblems } from '../guest/guest-problems.js';
import { PolicyRestarts } from './policy-restarts.js';
import { actionOf } from './power-actions.js';
import { PowerOperations } from './power-operations.service.js';
import { RemotePower } from './remote-power.js';

/** Applies a power action to all instances of a project, on every member. */
@Injectable()
export class BulkPower {
  constructor(
    @Inject(PowerOperations) private readonly operations: PowerOperations,
    @Inject(InstanceRuntime) private readonly runtime: InstanceRuntime,
    @Inject(GuestProblems) private readonly problems: GuestProblems,
    @Inject(RemotePower) private readonly remote: RemotePower,
    @Inject(PolicyRestarts) private readonly policies: PolicyRestarts,
  ) {}

  /** `PUT /1.0/instances`: changes the instances in parallel, skips those in the wanted state, and reports all failures together. */
  changeAll(caller: Caller, all: readonly InstanceRecord[], put: InstanceStatePut): Operation {
    const instances = all.filter((one) => !this.remote.isRemote(one) && this.needs(one.id, actionOf(put)));
    const others = all.filter((one) => this.remote.isRemote(one));
    return this.operations.begin(caller, caller.project, instances, put, async (signal) => {
      const [results, elsewhere] = await Promise.all([
        Promise.allSettled(instances.map((instance) => this.operations.apply(caller, instance, put, signal))),
        this.remote.change(caller, others, put, signal).catch((error: unknown) => [messageOf(error)]),
      ]);
      const failures = results.flatMap((result, index) =>
        result.status === 'rejected' ? [`${instances[index]?.name ?? ''}: ${messageOf(result.reason)}`] : [],
      );
      failures.push(...elsewhere);
      if (failures.length > 0) throw new Fault('internal', failures.join('\n'));
    });
  }

  private needs(id: number, action: InstanceAction): boolean {
    const isRunning = this.runtime.isRunning(id);
    switch (action) {
      case 'start':
        return !isRunning;
      case 'stop':
      case 'restart':
        return isRunning || this.policies.isWaiting(id);
      case 'freeze':
        return isRunning && !this.runtime.isFrozen(id);
      case 'unfreeze':
        return this.runtime.isFrozen(id) || this.problems.isHalted(id);
      default:
        return unreachable(action, 'action');
    }
  }
}
