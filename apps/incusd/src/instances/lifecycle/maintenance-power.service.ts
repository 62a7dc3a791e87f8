import { Inject, Injectable } from '@nestjs/common';
import { isTrue, quote } from '@incus/api/values/go-text.js';
import { messageOf } from '@incus/base/fault.js';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import type { Caller } from '../../core/access/caller.js';
import { Log } from '../../core/log.js';
import { InstanceRuntime } from '../core/instance-runtime.js';
import { SavedMemory } from '../guest/saved-state.js';
import { InstancePowerService } from './instance-power.service.js';
import { InstanceStopService, KILL } from './instance-stop.service.js';
import { hostShutdownMs, STOP_TIMEOUT_MS } from './power-actions.js';
import { PowerQueue } from './power-queue.js';
import { resumeOrBoot } from './resume-or-boot.js';
import { type StopRecord, StopRecords } from './stop-records.js';

/** Stops instances for a host shutdown, an evacuation or a lost lease, and starts them again. Their last power state stays RUNNING. */
@Injectable()
export class MaintenancePower {
  constructor(
    @Inject(PowerQueue) private readonly queue: PowerQueue,
    @Inject(InstanceRuntime) private readonly runtime: InstanceRuntime,
    @Inject(InstancePowerService) private readonly power: InstancePowerService,
    @Inject(InstanceStopService) private readonly stops: InstanceStopService,
    @Inject(StopRecords) private readonly records: StopRecords,
    @Inject(SavedMemory) private readonly memory: SavedMemory,
    @Log private readonly log: Log,
  ) {}

  /** Follows `boot.host_shutdown_action`, and kills the guest after `boot.host_shutdown_timeout`. */
  async stopForHost(instance: InstanceRecord): Promise<void> {
    const action = instance.expandedConfig['boot.host_shutdown_action'];
    const graceMs = action === 'force-stop' ? 0 : hostShutdownMs(instance);
    const record: StopRecord = { caller: undefined, reason: 'host-shutdown', event: 'instance-shutdown', startsAgain: true };
    await this.queue.run(instance, { activity: 'stop', graceMs, record }, async () => {
      if (!this.runtime.isRunning(instance.id)) return;
      if (action === 'stateful-stop' && !this.runtime.isFailing(instance.id))
        await this.stops
          .save(instance, AbortSignal.timeout(STOP_TIMEOUT_MS))
          .catch((error: unknown) =>
            this.log.warn({ err: error, instance: instance.name }, 'could not save the state of an instance; shutting it down'),
          );
      if (this.runtime.isRunning(instance.id)) await this.endWithin(instance, graceMs);
      await this.records.record(instance, record);
    });
  }

  /**
   * Stops an instance that is to run again, on this member or another. An ephemeral instance is kept. Safe to repeat.
   * @param graceMs Time for a clean shutdown before the kill; 0 kills at once.
   */
  async stopToMove(caller: Caller | undefined, given: InstanceRecord, graceMs: number): Promise<void> {
    const record: StopRecord = { caller, reason: 'move', event: 'instance-shutdown', startsAgain: true };
    await this.queue.run(given, { activity: 'stop', graceMs, record }, async () => {
      const instance = await this.queue.current(given);
      if (!this.runtime.isRunning(instance.id)) return;
      await this.endWithin(instance, graceMs);
      await this.records.record(instance, record);
    });
  }

  /** As {@link stopToMove}, with a stateful stop. On failure a VM keeps running, and a container shuts down. */
  async saveToEvacuate(caller: Caller | undefined, given: InstanceRecord, signal: AbortSignal): Promise<void> {
    await this.save(caller, given, signal).catch((error: unknown) => {
      if (given.type !== 'container' || signal.aborted) throw error;
      caller?.warn?.(`Instance ${quote(given.name)} shuts down. ${messageOf(error)}`);
      this.log.warn({ err: error, instance: given.name }, 'could not save the state of an instance; shutting it down');
      return this.stopToMove(caller, given, hostShutdownMs(given));
    });
  }

  private async save(caller: Caller | undefined, given: InstanceRecord, signal: AbortSignal): Promise<void> {
    await this.runtime.exclusive(given.id, 'stop', async () => {
      const instance = await this.queue.current(given);
      if (!this.runtime.isRunning(instance.id)) return;
      await this.stops.save(instance, signal);
      await this.records.record(instance, { caller, reason: 'move', event: 'instance-stopped', startsAgain: true });
    });
  }

  /** An instance with a saved state resumes from it. Safe to repeat. */
  async startAgain(caller: Caller | undefined, instance: InstanceRecord, signal: AbortSignal): Promise<void> {
    const stateful = (await this.memory.has(instance)) && isTrue(instance.expandedConfig['migration.stateful']);
    const start = (isStateful: boolean): Promise<void> => this.power.ensureRunning(caller, instance, signal, isStateful);
    return stateful ? resumeOrBoot(caller, instance, start, this.log) : start(false);
  }

  private async endWithin(instance: InstanceRecord, graceMs: number): Promise<void> {
    if (graceMs > 0)
      await this.stops
        .end(instance, { force: false, timeoutMs: graceMs })
        .catch((error: unknown) => this.log.warn({ err: error, instance: instance.name }, 'an instance did not shut down cleanly'));
    if (this.runtime.isRunning(instance.id)) await this.stops.end(instance, KILL);
  }
}
