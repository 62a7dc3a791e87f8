import { Inject, Injectable } from '@nestjs/common';
import { findInstance, type InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { Log } from '../../core/log.js';
import { StoreOf } from '../../core/store.port.js';
import { InstanceRuntime } from '../core/instance-runtime.js';
import { InstanceStopService, KILL } from '../lifecycle/instance-stop.service.js';
import { MaintenancePower } from '../lifecycle/maintenance-power.service.js';
import { GuestDiscovery } from './guest-discovery.js';
import { wantsAutostart } from '../core/starts-at-boot.js';
import type { JournalRecord } from '../../core/changes/records.js';

/** Brings back the old version of instances whose update a crash interrupted. */
@Injectable()
export class InterruptedUpdates {
  private readonly ended: InstanceRecord[] = [];
  private stopping: AbortSignal | undefined;
  /** The generation IDs of the updates that the previous daemon was running. */
  private interrupted = new Set<string>();

  constructor(
    @StoreOf private readonly store: Store,
    @Inject(InstanceRuntime) private readonly runtime: InstanceRuntime,
    @Inject(GuestDiscovery) private readonly guests: GuestDiscovery,
    @Inject(InstanceStopService) private readonly stops: InstanceStopService,
    @Inject(MaintenancePower) private readonly power: MaintenancePower,
    @Log private readonly log: Log,
  ) {}

  /** Call before the first recovery. */
  expect(records: readonly JournalRecord<'instance-update'>[]): void {
    this.interrupted = new Set(records.map(({ generation }) => generation));
  }

  /** Kills the new version of an interrupted update that was not committed. Its files may be replaced afterwards. @returns Whether it ran */
  async end({ volume, generation }: JournalRecord<'instance-update'>): Promise<boolean> {
    const instance = this.store.readNow((view) => findInstance(view, volume.project, volume.name));
    if (instance === undefined || !this.interrupted.has(generation)) return false;
    this.log.warn({ instance: instance.name, project: instance.project }, 'an update was interrupted; restoring the previous version');
    await this.guests.findAgain(instance);
    const hasRunOn = this.runtime.isRunning(instance.id);
    if (hasRunOn) await this.stops.interrupt(instance, KILL, { reason: 'update', caller: undefined });
    this.interrupted.delete(generation);
    this.ended.push(instance);
    // A late recovery holds the instance's lock, so this start follows it.
    if (this.stopping !== undefined) this.startAgain(this.stopping);
    return hasRunOn;
  }

  /** In the background. These instances ran before their update, so `boot.autostart=false` does not keep them stopped. */
  startAgain(stopping: AbortSignal): void {
    this.stopping = stopping;
    for (const instance of this.ended.splice(0))
      if (!wantsAutostart(instance) && instance.config['volatile.last_state.power'] === 'RUNNING')
        this.power
          .startAgain(undefined, instance, stopping)
          .catch((error: unknown) => this.log.error({ err: error, instance: instance.name }, 'could not start the previous version'));
  }
}
