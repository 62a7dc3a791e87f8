import { stripVTControlCharacters } from 'node:util';
import { Inject, Injectable } from '@nestjs/common';
import { Fault } from '@incus/base/fault.js';
import { healthCheckOf } from '@incus/api/instances/health-check.js';
import { findInstanceById, type InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import { INSTANCE_TYPES } from '@incus/drivers/instance/instance-types.js';
import { Store } from '@incus/db/store/store.js';
import { EXIT_STATUS_KEY } from '@incus/api/instances/restart-policy.js';
import type { Caller } from '../../../core/access/caller.js';
import { clock } from '../../../core/clock.js';
import { InstanceRuntime } from '../../../instances/core/instance-runtime.js';
import { HealthMonitor } from '../../../instances/health-checks/health-monitor.js';
import { InstancePowerService } from '../../../instances/lifecycle/instance-power.service.js';
import { PLAIN_START } from '../../../instances/lifecycle/power-actions.js';
import { SpecBuilder } from '../../../instances/spec/spec-builder.js';
import { StoreOf } from '../../../core/store.port.js';

const LOOK_MS = 500;

/** What it means if the instance ends with status 0. */
export type Ending = 'failure' | 'allowed' | 'expected';

const failure = (message: string): Fault => new Fault('internal', `The restored instance ${message}`);

/** Starts an instance, and judges whether its operating system works. */
@Injectable()
export class BootChecks {
  /** An init that cannot run ends within this time. */
  shortestRunMs = 2_000;

  constructor(
    @Inject(InstancePowerService) private readonly power: InstancePowerService,
    @Inject(InstanceRuntime) private readonly runtime: InstanceRuntime,
    @Inject(HealthMonitor) private readonly health: HealthMonitor,
    @Inject(SpecBuilder) private readonly specs: SpecBuilder,
    @StoreOf private readonly store: Store,
  ) {}

  /** It must pass its health check. Without one, a VM's agent must answer, and a container must keep running. @throws Fault */
  async boot(caller: Caller, instance: InstanceRecord, limitMs: number, signal: AbortSignal, ending: Ending): Promise<void> {
    signal.throwIfAborted();
    if (this.runtime.isRunning(instance.id))
      await this.power.apply(caller, instance, { ...PLAIN_START, action: 'stop', force: true }, signal);
    await this.power.apply(caller, instance, PLAIN_START, signal);
    const beganMs = performance.now();
    for (let wasGone = false; ; await clock.sleep(LOOK_MS, signal)) {
      // The guest is gone for a moment when it reboots.
      const isGone = !this.runtime.isRunning(instance.id) && !this.runtime.isBusy(instance.id);
      if (isGone && wasGone && ending !== 'failure' && this.exitStatusOf(instance) === '0') return;
      if (isGone && wasGone) throw failure('stopped right after its start');
      wasGone = isGone;
      const missing = ending === 'expected' ? 'it has not ended' : await this.missing(instance);
      if (missing === '' && performance.now() - beganMs >= this.shortestRunMs) return;
      if (missing !== '' && performance.now() - beganMs >= limitMs) throw failure(`did not come up within ${limitMs / 1000} s: ${missing}`);
    }
  }

  private exitStatusOf({ id }: InstanceRecord): string | undefined {
    return this.store.readNow((view) => findInstanceById(view, id))?.config[EXIT_STATUS_KEY];
  }

  /** @returns Empty if it works. @throws Fault if it never will */
  private async missing(instance: InstanceRecord): Promise<string> {
    const { id, type } = instance;
    const handle = this.runtime.handle(id);
    if (handle === undefined) return 'it does not run';
    if (this.runtime.isFailing(id)) throw failure('hangs, or is paused by an error');
    const { status, last_check: last } = this.health.of(id) ?? {};
    if (status === 'unhealthy') throw failure(`is unhealthy: ${last?.message}`);
    const hasCheck = healthCheckOf(instance.expandedConfig) !== undefined;
    if (status === 'healthy' || (!hasCheck && INSTANCE_TYPES[type].sharesKernel)) return '';
    const waiting = hasCheck
      ? `its health check has not passed (${last?.message ?? 'not run'})`
      : 'its agent does not answer, and it has no health check';
    if (INSTANCE_TYPES[type].sharesKernel) return waiting;
    const [driver, spec] = [this.runtime.driver(type), this.specs.known(instance)];
    // Both fail while the VM reboots.
    const [state, log] = await Promise.allSettled([driver.state(spec, handle), driver.consoleLog(spec)]);
    if (state.status === 'fulfilled' && state.value.processes >= 0) return hasCheck ? waiting : '';
    if (log.status === 'fulfilled' && hasNothingToBoot(log.value.toString('latin1')))
      throw failure('has no operating system that its firmware can boot');
    return waiting;
  }
}

/** UEFI firmware has tried every disk. Its shell may still run a `startup.nsh`, so only an idle prompt counts. */
function hasNothingToBoot(log: string): boolean {
  const end = stripVTControlCharacters(log.slice(-4096)).trimEnd();
  return end.includes('No bootable option or device was found') || end.endsWith('Shell>');
}
