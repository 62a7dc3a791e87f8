import { stripVTControlCharacters } from 'node:util';
import { Inject, Injectable } from '@nestjs/common';
import { isApplication } from '@incus/api/instances/oci-config.js';
import { EVERYDAY, Fault, faultFrom } from '@incus/base/fault.js';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import type { Caller } from '../../core/access/caller.js';
import { clock } from '../../core/clock.js';
import { InstanceRuntime } from '../core/instance-runtime.js';
import type { Trial } from '../core/trial.js';
import { HealthMonitor } from '../health-checks/health-monitor.js';
import { InstanceOutputs } from '../logs/instance-outputs.js';
import { InstanceRestartService } from '../lifecycle/instance-restart.service.js';
import { InstanceStopService, KILL } from '../lifecycle/instance-stop.service.js';
import { ownStopMs } from '../lifecycle/power-actions.js';
import { PowerMachine } from '../lifecycle/power-machine.js';

const LOOK_MS = 50;
/** A VM with cloud-init reboots once at its first start. */
const REBOOTS_MAX = 3;
const QUOTED_LINES = 10;
const QUOTED_LENGTH_MAX = 2000;

const failure = (message: string): Fault => new Fault('internal', message, EVERYDAY);

/**
 * Stops, starts and judges the guest during an update. The row keeps saying that it runs. Must be called while holding the instance's
 * lock.
 */
@Injectable()
export class TrialRuns {
  /** A guest that ends sooner has failed, even if a check has passed. */
  shortestRunMs = 3_000;

  constructor(
    @Inject(InstanceRuntime) private readonly runtime: InstanceRuntime,
    @Inject(PowerMachine) private readonly machine: PowerMachine,
    @Inject(InstanceStopService) private readonly stops: InstanceStopService,
    @Inject(InstanceRestartService) private readonly restarts: InstanceRestartService,
    @Inject(HealthMonitor) private readonly health: HealthMonitor,
    @Inject(InstanceOutputs) private readonly outputs: InstanceOutputs,
  ) {}

  /** Also the new version gets a clean shutdown: it may have written to volumes that the old one needs. */
  async stop(instance: InstanceRecord): Promise<void> {
    if (this.runtime.isRunning(instance.id))
      await this.stops.interruptWithin(this.runtime.asRun(instance), ownStopMs(instance), { reason: 'update', caller: undefined });
    await this.machine.untilCleanedUp(instance.id);
  }

  /**
   * Starts the guest with the configuration of the trial, and resolves when it works. {@link end} must follow.
   * @throws Fault that says why it does not
   */
  async attempt(caller: Caller, instance: InstanceRecord, trial: Trial, signal: AbortSignal): Promise<void> {
    const updated = trial.applyTo(instance);
    if (!isApplication(updated.config)) return this.boot(caller, instance, trial, signal);
    const after = Number((await this.outputs.read(updated, { tail: 0 })).cursor);
    try {
      await this.boot(caller, instance, trial, signal);
    } catch (error) {
      const { text } = await this.outputs.read(updated, { after, tail: QUOTED_LINES });
      // The guest's text is shown on a terminal.
      trial.lastOutput = stripVTControlCharacters(text.slice(-QUOTED_LENGTH_MAX))
        .replace(/[^\P{Cc}\n\t]/gu, '')
        .trim();
      throw error;
    }
  }

  private async boot(caller: Caller, instance: InstanceRecord, trial: Trial, signal: AbortSignal): Promise<void> {
    const { id } = instance;
    this.runtime.trials.set(id, trial);
    for (let boots = 0; boots <= REBOOTS_MAX; boots++) {
      trial.endedBy = undefined;
      await this.restarts.restart(caller, instance, KILL).catch((error: unknown) => {
        throw faultFrom('the new version did not start', error);
      });
      if (await this.works(id, trial, signal)) return;
      if (trial.endedBy !== 'reboot') throw failure('the new version exited');
    }
    throw failure('the new version keeps rebooting');
  }

  /** From now on the row describes the guest again. Safe to repeat. */
  end({ id }: InstanceRecord): void {
    this.runtime.trials.delete(id);
  }

  /** Starts the instance as its row describes it, unless it runs. */
  async resume(caller: Caller, instance: InstanceRecord): Promise<void> {
    if (!this.runtime.isRunning(instance.id)) await this.restarts.restart(caller, instance, KILL);
  }

  /** @returns False if the guest has ended. */
  private async works(id: number, { waitSeconds }: Trial, signal: AbortSignal): Promise<boolean> {
    for (const beganMs = performance.now(); this.runtime.isRunning(id); await clock.sleep(LOOK_MS)) {
      if (signal.aborted) throw failure('it was cancelled');
      if (this.runtime.isFailing(id)) throw failure('the new version hangs, or is paused by an error');
      const { status = 'healthy', last_check: last } = this.health.of(id) ?? {};
      const output = last?.output.trim() ?? '';
      const isLate = performance.now() - beganMs >= waitSeconds * 1000;
      if (status === 'starting' && isLate && waitSeconds > 0) throw failure(`the new version is not healthy after ${waitSeconds} s`);
      if (status === 'unhealthy' && isLate) throw failure(`the new version is unhealthy: ${last?.message}${output && ` (${output})`}`);
      if (status === 'healthy' && performance.now() - beganMs >= this.shortestRunMs) return true;
    }
    return false;
  }
}
