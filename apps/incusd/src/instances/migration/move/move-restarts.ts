import { Inject, Injectable } from '@nestjs/common';
import { messageOf } from '@incus/base/fault.js';
import type { NodeRecord } from '@incus/db/repositories/cluster/nodes.repository.js';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import type { Caller } from '../../../core/access/caller.js';
import { Log } from '../../../core/log.js';
import { InstanceRuntime } from '../../core/instance-runtime.js';
import { InstanceRestartService } from '../../lifecycle/instance-restart.service.js';
import { InstanceStopService, KILL } from '../../lifecycle/instance-stop.service.js';
import { hostShutdownMs } from '../../lifecycle/power-actions.js';
import { MoveChecks } from './move-checks.js';
import { MoveMemory } from './move-memory.js';
import type { MoveOptions } from './move-planner.js';

/** Stops a running instance for a stateless move, and starts it on this member again if the move fails. */
@Injectable()
export class MoveRestarts {
  constructor(
    @Inject(InstanceRuntime) private readonly runtime: InstanceRuntime,
    @Inject(MoveChecks) private readonly checks: MoveChecks,
    @Inject(InstanceStopService) private readonly stops: InstanceStopService,
    @Inject(InstanceRestartService) private readonly restarts: InstanceRestartService,
    @Inject(MoveMemory) private readonly memory: MoveMemory,
    @Log private readonly log: Log,
  ) {}

  /** Runs a whole move, with the start on either member. */
  moving(id: number, move: () => Promise<void>, toMember?: string): Promise<void> {
    return this.runtime.moving(id, () => this.memory.during(id, move), toMember);
  }

  /** Kills the guest after `boot.host_shutdown_timeout`. Must be called while holding the instance's lock. */
  async stop(caller: Caller | undefined, instance: InstanceRecord, target: NodeRecord, options: MoveOptions): Promise<void> {
    const detail = await this.memory.save(caller, instance, target, options);
    if (!this.runtime.isRunning(instance.id)) return;
    const cause = { reason: 'move', caller: undefined, ...(detail !== undefined && { detail }) } as const;
    const timeoutMs = hostShutdownMs(instance);
    if (timeoutMs > 0) {
      await this.stops
        .interrupt(instance, { force: false, timeoutMs }, cause)
        .catch((error: unknown) => this.log.warn({ reason: messageOf(error), instance: instance.name }, 'clean shutdown failed'));
    }
    if (this.runtime.isRunning(instance.id)) await this.stops.interrupt(instance, KILL, cause);
  }

  /** Must be called while holding the instance's lock. */
  async startHere(caller: Caller | undefined, id: number, signal: AbortSignal): Promise<void> {
    await this.restarts.startAfterFailure(caller, await this.checks.current(id), signal);
  }
}
