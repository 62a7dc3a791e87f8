import { Inject, Injectable } from '@nestjs/common';
import { publicMessageOf } from '@incus/base/fault.js';
import { isTrue } from '@incus/api/values/go-text.js';
import { findInstanceById, type InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { clock } from '../../core/clock.js';
import { type ThisMember, ThisMemberOf } from '../../core/member/this-member.js';
import { StoreOf } from '../../core/store.port.js';
import { WarningsService } from '../../core/warnings/warnings.service.js';
import { InstanceRuntime } from '../core/instance-runtime.js';
import { isStartProtected } from '../core/security-keys.js';
import { InstanceRestartService } from './instance-restart.service.js';
import { KILL } from './instance-stop.service.js';
import { PowerQueue } from './power-queue.js';
import { pauseAfterMs } from './restart-back-off.js';

/** Starts an instance that was stopped because it was unhealthy. After a failure it warns and retries until the instance runs. */
@Injectable()
export class StartRetries {
  pauseAfterMs = pauseAfterMs;
  private readonly timers = new Map<number, NodeJS.Timeout>();
  private isStopped = false;

  constructor(
    @StoreOf private readonly store: Store,
    @Inject(InstanceRuntime) private readonly runtime: InstanceRuntime,
    @Inject(PowerQueue) private readonly queue: PowerQueue,
    @Inject(InstanceRestartService) private readonly restarts: InstanceRestartService,
    @Inject(WarningsService) private readonly warnings: WarningsService,
    @ThisMemberOf private readonly thisMember: ThisMember,
  ) {
    runtime.onChange((id) => {
      if (runtime.isRunning(id)) this.end(id);
    });
  }

  /** Must be called while holding the instance's lock. @throws Fault of the first attempt */
  async begin(instance: InstanceRecord): Promise<void> {
    try {
      await this.restarts.restart(undefined, instance, KILL);
    } catch (error) {
      this.failed(instance, 1, error);
      throw error;
    }
  }

  stop(): void {
    this.isStopped = true;
    for (const timer of this.timers.values()) clearTimeout(timer);
  }

  private failed(instance: InstanceRecord, attempts: number, error: unknown): void {
    const { id } = instance;
    if (this.isStopped) return;
    if (!this.isWanted(id)) return this.end(id);
    const message = `Failed to start the instance after it was stopped as unhealthy: ${publicMessageOf(error)}`;
    this.warnings.report({ kind: 'autostartFailure', message, entity: { type: 'instance', id } });
    const retry = (): void => void this.retry(instance).catch((next: unknown) => this.failed(instance, attempts + 1, next));
    clearTimeout(this.timers.get(id));
    this.timers.set(id, clock.after(this.pauseAfterMs(attempts), retry));
  }

  private retry(given: InstanceRecord): Promise<void> {
    return this.queue.run(given, { activity: 'restart' }, async () => {
      const instance = await this.queue.current(given);
      if (this.isStopped) return;
      if (this.isWanted(instance.id)) await this.restarts.restart(undefined, instance, KILL);
      this.end(instance.id);
    });
  }

  private isWanted(id: number): boolean {
    const instance = this.store.readNow((view) => findInstanceById(view, id));
    if (instance?.nodeId !== this.thisMember.id || this.thisMember.isEvacuated || this.runtime.isRunning(id)) return false;
    const config = instance.expandedConfig;
    return config['volatile.last_state.power'] === 'RUNNING' && isTrue(config['healthcheck.restart']) && !isStartProtected(instance);
  }

  private end(id: number): void {
    clearTimeout(this.timers.get(id));
    if (this.timers.delete(id)) this.warnings.resolve({ kind: 'autostartFailure', entity: { type: 'instance', id } });
  }
}
