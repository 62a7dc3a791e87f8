import { Inject, Injectable } from '@nestjs/common';
import { notFound } from '@incus/base/fault.js';
import { unreachable } from '@incus/base/invariant.js';
import { coded } from '@incus/base/standard-refusal.js';
import type { InstanceStatePut } from '@incus/api/instances/instance-state.js';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import type { Caller } from '../../core/access/caller.js';
import { RefusedWork } from '../../core/operations/operation.js';
import { InstanceRuntime } from '../core/instance-runtime.js';
import { GuestProblems } from '../guest/guest-problems.js';
import { InstanceFreezeService } from './instance-freeze.service.js';
import { InstanceRestartService } from './instance-restart.service.js';
import { InstanceStartService } from './instance-start.service.js';
import { InstanceStopService } from './instance-stop.service.js';
import { PolicyRestarts } from './policy-restarts.js';
import { actionOf, isDoneByKill, timeoutMsOf, waitsForGuest } from './power-actions.js';
import { PowerQueue } from './power-queue.js';

/** Applies a power action to an instance: waits for the lock, then calls the service for that action. */
@Injectable()
export class InstancePowerService {
  constructor(
    @Inject(PowerQueue) private readonly queue: PowerQueue,
    @Inject(InstanceRuntime) private readonly runtime: InstanceRuntime,
    @Inject(GuestProblems) private readonly problems: GuestProblems,
    @Inject(InstanceStartService) private readonly starts: InstanceStartService,
    @Inject(InstanceStopService) private readonly stops: InstanceStopService,
    @Inject(InstanceRestartService) private readonly restarts: InstanceRestartService,
    @Inject(InstanceFreezeService) private readonly freezer: InstanceFreezeService,
    @Inject(PolicyRestarts) private readonly policies: PolicyRestarts,
  ) {}

  async apply(caller: Caller | undefined, given: InstanceRecord, put: InstanceStatePut, signal: AbortSignal): Promise<void> {
    const action = actionOf(put);
    const how = { force: put.force, timeoutMs: timeoutMsOf(put), signal };
    const options = {
      activity: action === 'unfreeze' ? 'freeze' : action,
      graceMs: put.force && (action === 'stop' || action === 'restart') ? 0 : undefined,
      record: { caller, reason: 'requested', event: 'instance-stopped' },
    } as const;
    // Checked before the wait for the lock, because the request that has the lock may hang as well.
    if (waitsForGuest(put) && this.problems.blocksShutdown(given.id)) await this.problems.resumeForShutdown(given);
    await this.queue.run(given, options, async (interrupted) => {
      const wasRunning = this.runtime.isRunning(given.id);
      // Checked before the read, because the kill has deleted an ephemeral instance.
      if (isDoneByKill(action, interrupted, wasRunning)) return;
      const instance = await this.queue.settled(given);
      const isWaiting = this.policies.isWaiting(instance.id);
      switch (action) {
        case 'start':
          // A request names its instance, and a rename may have come first.
          if (caller !== undefined && instance.name !== given.name) throw notFound('Instance not found', coded('no-instance'));
          return this.start(caller, instance, signal, put.stateful);
        case 'stop':
          if (this.runtime.awaitingOthers.delete(instance.id) || isWaiting || this.policies.awaitsRestore(instance))
            return this.policies.stopWaiting(instance, options.record);
          if (!this.runtime.isRunning(instance.id)) throw alreadyStopped();
          await (put.stateful ? this.stops.stopStateful(caller, instance, signal) : this.stops.stop(caller, instance, how));
          return this.policies.forget(instance.id);
        case 'restart':
          if (!wasRunning && !isWaiting && interrupted === undefined) throw alreadyStopped();
          await this.restarts.restart(caller, instance, how);
          return this.policies.resetCount(instance.id);
        case 'freeze':
          return this.freezer.freeze(caller, instance);
        case 'unfreeze':
          return this.freezer.unfreeze(caller, instance);
        default:
          return unreachable(action, 'action');
      }
    });
  }

  /** For the daemon's own starts. It succeeds if a different start has taken the lock first. */
  async ensureRunning(caller: Caller | undefined, given: InstanceRecord, signal: AbortSignal, isStateful = false): Promise<void> {
    await this.queue.run(given, { activity: 'start' }, async () => {
      const instance = await this.queue.settled(given);
      if (!this.runtime.isRunning(instance.id)) await this.start(caller, instance, signal, isStateful);
    });
  }

  private async start(caller: Caller | undefined, instance: InstanceRecord, signal: AbortSignal, isStateful: boolean): Promise<void> {
    await this.starts.start(caller, instance, signal, { isStateful });
    return this.policies.resetCount(instance.id);
  }
}

const alreadyStopped = (): RefusedWork => new RefusedWork('The instance is already stopped', coded('instance-stopped'));
