import { Inject, Injectable } from '@nestjs/common';
import { findInstanceById, type InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { demand } from '../../core/access/authorizer.js';
import type { Caller } from '../../core/access/caller.js';
import { StoreOf } from '../../core/store.port.js';
import { InstanceRuntime } from '../core/instance-runtime.js';
import { afterRestart } from '../lifecycle/failed-restart.js';
import { InstanceStartService } from '../lifecycle/instance-start.service.js';
import { InstanceStopService, KILL } from '../lifecycle/instance-stop.service.js';
import { PowerQueue } from '../lifecycle/power-queue.js';
import { InstanceDeleteService, refuseProtected } from './instance-delete.service.js';

/** Kills an instance if it runs, and deletes it. No other request gets between the two. */
@Injectable()
export class ForcedDeletes {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(InstanceRuntime) private readonly runtime: InstanceRuntime,
    @Inject(PowerQueue) private readonly queue: PowerQueue,
    @Inject(InstanceStopService) private readonly stops: InstanceStopService,
    @Inject(InstanceStartService) private readonly starts: InstanceStartService,
    @Inject(InstanceDeleteService) private readonly deletes: InstanceDeleteService,
  ) {}

  /** @throws Fault before the operation is created */
  check(caller: Caller, instance: InstanceRecord): void {
    const { id, project, name } = instance;
    if (this.runtime.isRunning(id)) demand(caller, 'can_update_state', { type: 'instance', project, name });
    refuseProtected(instance);
  }

  remove(caller: Caller, given: InstanceRecord): Promise<void> {
    const current = (): InstanceRecord | undefined => this.store.readNow((view) => findInstanceById(view, given.id));
    const record = { caller, reason: 'requested', event: 'instance-stopped' } as const;
    return this.queue.run(given, { activity: 'stop', graceMs: 0, record }, async () => {
      const wasRunning = this.runtime.isRunning(given.id);
      if (wasRunning) {
        const instance = await this.queue.current(given);
        this.check(caller, instance);
        await this.stops.stop(caller, instance, KILL, true);
      }
      // The stop deletes an ephemeral instance.
      if (given.ephemeral && current() === undefined) return;
      try {
        await this.runtime.requireUnread(given.id);
        await this.deletes.removeLocked(given, record);
      } catch (error) {
        // Mounts of the host show only after the stop.
        const kept = wasRunning ? current() : undefined;
        throw kept === undefined ? error : await afterRestart(error, this.starts.start(caller, kept, new AbortController().signal));
      }
    });
  }
}
