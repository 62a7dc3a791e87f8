import { Inject, Injectable } from '@nestjs/common';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import type { Caller } from '../../core/access/caller.js';
import { OperationsService } from '../../core/operations/operations.service.js';
import { Log } from '../../core/log.js';
import { resumeOrBoot } from './resume-or-boot.js';
import { InstanceRuntime } from '../core/instance-runtime.js';
import { refuseProtectedStart } from '../core/security-keys.js';
import { InstanceStartService } from './instance-start.service.js';
import { InstanceStopService, type StopOptions } from './instance-stop.service.js';

/**
 * Starts instances again whose stop was not recorded. A cancel cannot abort such a start, because it would leave the instance stopped.
 * A shutdown of the daemon aborts it once the wait for running operations is over.
 *
 * Every method must be called while holding the instance's lock.
 */
@Injectable()
export class InstanceRestartService {
  constructor(
    @Inject(InstanceRuntime) private readonly runtime: InstanceRuntime,
    @Inject(InstanceStartService) private readonly starts: InstanceStartService,
    @Inject(InstanceStopService) private readonly stops: InstanceStopService,
    @Inject(OperationsService) private readonly operations: OperationsService,
    @Log private readonly log: Log,
  ) {}

  /** Ends the guest, if it runs, and starts it. `how.signal` applies only to the stop. */
  async restart(caller: Caller | undefined, instance: InstanceRecord, how: StopOptions): Promise<void> {
    refuseProtectedStart(instance);
    if (this.runtime.isRunning(instance.id)) await this.stops.interrupt(instance, how, { caller, reason: 'requested' });
    await this.starts.start(caller, instance, this.operations.untilDrained(), { event: 'instance-restarted' });
  }

  /** Follows a guest's reboot or crash. No drain waits for it, so none aborts it: a host shutdown stops the instance afterwards. */
  restartAutomatically(instance: InstanceRecord): Promise<void> {
    return this.starts.start(undefined, instance, new AbortController().signal, { event: 'instance-restarted' });
  }

  /** Starts an instance that was stopped for work that has failed. @param signal That of the work; ignored if it has aborted. */
  startAfterFailure(caller: Caller | undefined, instance: InstanceRecord, signal: AbortSignal): Promise<void> {
    const start = (isStateful: boolean): Promise<void> =>
      this.starts.start(caller, instance, signal.aborted ? this.operations.untilDrained() : signal, { isStateful });
    return instance.stateful ? resumeOrBoot(caller, instance, start, this.log) : start(false);
  }
}
