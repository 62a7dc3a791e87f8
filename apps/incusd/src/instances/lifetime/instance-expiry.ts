import { Inject, Injectable } from '@nestjs/common';
import { isExpired, LIFETIME_KEYS, lifetimeOf } from '@incus/api/instances/lifetime.js';
import { isTrue } from '@incus/api/values/go-text.js';
import { findInstanceById, type InstanceRecord, patchInstanceConfig } from '@incus/db/repositories/instances/instances.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { StoreOf } from '../../core/store.port.js';
import { eventOf } from '../core/instance-events.js';
import { InstanceRuntime } from '../core/instance-runtime.js';
import { InstanceStopService } from '../lifecycle/instance-stop.service.js';
import { PowerQueue } from '../lifecycle/power-queue.js';
import type { StopRecord } from '../lifecycle/stop-records.js';
import { InstanceDeleteService } from '../update/instance-delete.service.js';

/** The `reason` in the events. */
export type EndReason = 'expired' | 'run-ended';

/** For a guest whose data stays, and for a shutdown that holds the lock. */
const SHUTDOWN_MS = 30_000;
const RECORD: StopRecord = { caller: undefined, reason: 'expired', event: 'instance-stopped', keepsEphemeral: true };

/** Stops or deletes an instance at its deadline, or after its run. */
@Injectable()
export class InstanceExpiry {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(InstanceRuntime) private readonly runtime: InstanceRuntime,
    @Inject(PowerQueue) private readonly queue: PowerQueue,
    @Inject(InstanceStopService) private readonly stops: InstanceStopService,
    @Inject(InstanceDeleteService) private readonly deletes: InstanceDeleteService,
  ) {}

  /** Whether an instance that is past its deadline needs nothing more. */
  hasEnded({ id, config }: Pick<InstanceRecord, 'id' | 'config'>): boolean {
    return isExpired(config) && lifetimeOf(config)?.action === 'stop' && !this.runtime.isRunning(id);
  }

  /** Safe to repeat. @param judge Decides while holding the lock, by the row that the cluster has then. */
  end(given: InstanceRecord, judge: (instance: InstanceRecord) => EndReason | undefined): Promise<void> {
    return this.queue.run(given, { activity: 'stop', graceMs: SHUTDOWN_MS, record: RECORD }, async () => {
      const instance = await this.store.read((view) => findInstanceById(view, given.id));
      const reason = instance && judge(instance);
      if (instance === undefined || reason === undefined) return;
      const isProtected = isTrue(instance.expandedConfig['security.protection.delete']);
      const isDoomed = !isProtected && (reason === 'run-ended' || lifetimeOf(instance.config)?.action === 'delete');
      if (reason === 'expired') await this.markExpired(instance, isDoomed ? 'delete' : 'stop');
      if (this.runtime.isRunning(instance.id))
        await this.stops.stopWithin(instance, isDoomed ? 0 : SHUTDOWN_MS, { ...RECORD, reason, isDoomed });
      if (isDoomed) {
        await this.runtime.requireUnread(instance.id);
        await this.deletes.removeLocked(instance, { reason, caller: undefined });
      } else if (reason === 'run-ended') {
        await this.store.transaction(async (tx) => patchInstanceConfig(tx, instance.id, { [LIFETIME_KEYS.holder]: '' }));
      }
    });
  }

  /** From here on nothing starts the instance. The action is stored, so that the removal of a protection does not delete it later. */
  private async markExpired(instance: InstanceRecord, action: string): Promise<void> {
    const { id, config } = instance;
    if (isExpired(config) && config[LIFETIME_KEYS.action] === action) return;
    await this.store.transaction(async (tx) => {
      patchInstanceConfig(tx, id, { [LIFETIME_KEYS.expired]: 'true', [LIFETIME_KEYS.action]: action });
      tx.emit(eventOf(undefined, 'instance-expired', instance, { deadline: config[LIFETIME_KEYS.deadline], action }));
    });
  }
}
