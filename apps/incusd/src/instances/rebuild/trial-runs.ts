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
const AGENT_LOOK_MS = 250;
const BOOT_SECONDS = 300;
const EXITED = 'has exited';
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
      if (await this.works(instance, trial, signal)) return;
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

  isWell({ id }: InstanceRecord): boolean {
    return (this.health.of(id)?.status ?? 'healthy') === 'healthy';
  }

  /** After a rollback. @returns Why the guest does not work, as the words after "it". Undefined if it does */
  async problemOfPrevious({ id }: InstanceRecord): Promise<string | undefined> {
    const handle = this.runtime.handle(id);
    const problem = await this.problemOf(id, 0, new AbortController().signal);
    return problem ?? (this.runtime.handle(id) === handle ? undefined : EXITED);
  }

  /** @returns False if the guest has ended. */
  private async works(instance: InstanceRecord, { waitSeconds }: Trial, signal: AbortSignal): Promise<boolean> {
    const problem = (await this.problemOf(instance.id, waitSeconds, signal)) ?? (await this.problemOfBoot(instance, waitSeconds, signal));
    if (signal.aborted) throw failure('it was cancelled');
    if (problem !== undefined && problem !== EXITED) throw failure(`the new version ${problem}`);
    return problem === undefined;
  }

  private async problemOf(id: number, waitSeconds: number, signal: AbortSignal): Promise<string | undefined> {
    for (const beganMs = performance.now(); this.runtime.isRunning(id) && !signal.aborted; await clock.sleep(LOOK_MS)) {
      if (this.runtime.isFailing(id)) return 'hangs, or is paused by an error';
      const { status = 'healthy', last_check: last } = this.health.of(id) ?? {};
      const output = last?.output.trim() ?? '';
      const isLate = performance.now() - beganMs >= waitSeconds * 1000;
      if (status === 'starting' && isLate && waitSeconds > 0) return `is not healthy after ${waitSeconds} s`;
      if (status === 'unhealthy' && isLate) return `is unhealthy: ${last?.message}${output && ` (${output})`}`;
      if (status === 'healthy' && performance.now() - beganMs >= this.shortestRunMs) return undefined;
    }
    return EXITED;
  }

  /** A VM also runs if its disk does not boot. Without a health check, only its agent shows that it has booted. */
  private async problemOfBoot({ id, type }: InstanceRecord, waitSeconds: number, signal: AbortSignal): Promise<string | undefined> {
    if (type !== 'virtual-machine' || this.health.of(id) !== undefined) return undefined;
    const seconds = waitSeconds || BOOT_SECONDS;
    for (const untilMs = performance.now() + seconds * 1000; performance.now() < untilMs; await clock.sleep(AGENT_LOOK_MS)) {
      const spec = this.runtime.applied(id);
      if (spec === undefined || signal.aborted) return EXITED;
      const [state] = await Promise.allSettled([this.runtime.driver(type).state(spec, this.runtime.requireHandle(id))]);
      if (state.status === 'fulfilled' && state.value.processes > 0) return undefined;
    }
    return `has not booted: its agent did not answer within ${seconds} s. For an image without the agent, stop the VM before you rebuild it`;
  }
}
