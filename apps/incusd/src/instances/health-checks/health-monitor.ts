import { isDeepStrictEqual } from 'node:util';
import { Inject, Injectable } from '@nestjs/common';
import { healthCheckOf } from '@incus/api/instances/health-check.js';
import type { InstanceHealth } from '@incus/api/instances/instance-state.js';
import { findInstanceById, type InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import type { Store } from '@incus/db/store/store.js';
import type { InstanceHandle } from '@incus/drivers/instance/driver.js';
import { isHeldByWorkflow } from '@incus/db/repositories/workflows/workflows.repository.js';
import { clock } from '../../core/clock.js';
import { type EventHub, EventHubOf } from '../../core/events/event-hub.js';
import { Log } from '../../core/log.js';
import { WorkScheduler } from '../../core/operations/work-scheduler.js';
import { StoreOf } from '../../core/store.port.js';
import { eventOf } from '../core/instance-events.js';
import { type Activity, InstanceRuntime } from '../core/instance-runtime.js';
import { SpecBuilder } from '../spec/spec-builder.js';
import { CheckRunner } from './check-runner.js';
import { HealthRecord } from './health-record.js';

export interface CheckedInstance extends Pick<InstanceRecord, 'project' | 'name' | 'type'> {
  readonly health: InstanceHealth;
}

interface Watch extends Omit<CheckedInstance, 'health'> {
  /** Identifies the run of the instance. */
  readonly handle: InstanceHandle;
  readonly record: HealthRecord;
  readonly ended: AbortController;
}

/** @param isHeld The check has failed while a workflow has the instance. */
type Listener = (instance: InstanceRecord, health: InstanceHealth, isHeld: boolean) => void;

/** These may pause or end the guest, which is not its fault. */
const DISTURBING: readonly (Activity | undefined)[] = ['stop', 'restart', 'freeze', 'snapshot', 'move', 'export', 'delete'];

/** Runs the health checks of this member's instances. Health is kept in memory only: see decision 45. */
@Injectable()
export class HealthMonitor {
  private readonly watches = new Map<number, Watch>();
  private readonly listeners = new Set<Listener>();
  private readonly runner: CheckRunner;
  private stopFollowing = (): void => undefined;

  constructor(
    @StoreOf private readonly store: Store,
    @Inject(InstanceRuntime) private readonly runtime: InstanceRuntime,
    @Inject(SpecBuilder) private readonly specs: SpecBuilder,
    @EventHubOf private readonly events: EventHub,
    @Log private readonly log: Log,
    @Inject(WorkScheduler) scheduler: WorkScheduler,
  ) {
    this.runner = new CheckRunner(scheduler);
  }

  start(): void {
    this.stopFollowing = this.runtime.onChange((id) => this.follow(id));
    for (const id of this.runtime.runningIds()) this.follow(id);
  }

  stop(): void {
    this.stopFollowing();
    for (const { ended } of this.watches.values()) ended.abort();
    this.watches.clear();
  }

  /** Undefined unless the instance runs here and has a check. */
  of(id: number): InstanceHealth | undefined {
    return this.watches.get(id)?.record.health;
  }

  /** For replies, which have no such field without a check. */
  briefOf(id: number): { readonly health?: InstanceHealth['status'] } {
    const health = this.of(id);
    return health === undefined ? {} : { health: health.status };
  }

  all(): CheckedInstance[] {
    return [...this.watches.values()].map(({ project, name, type, record }) => ({ project, name, type, health: record.health }));
  }

  /** Calls `listener` after each check. @returns How to stop that. */
  onResult(listener: Listener): () => void {
    this.listeners.add(listener);
    return () => void this.listeners.delete(listener);
  }

  /** Begins, replaces or ends the watch of an instance. @returns The instance, if it runs. */
  private follow(id: number): InstanceRecord | undefined {
    const handle = this.runtime.handle(id);
    const stored = handle && this.store.readNow((view) => findInstanceById(view, id));
    const instance = stored && this.runtime.asRun(stored);
    const check = instance && healthCheckOf(instance.expandedConfig);
    const known = this.watches.get(id);
    if (known?.handle === handle && isDeepStrictEqual(known?.record.check, check)) return instance;
    known?.ended.abort();
    this.watches.delete(id);
    if (handle === undefined || instance === undefined || check === undefined) return instance;
    const { project, name, type } = instance;
    const record = new HealthRecord(check, this.runtime.startedAtMs(id) ?? 0, clock.nowMs());
    const watch = { project, name, type, handle, record, ended: new AbortController() };
    this.watches.set(id, watch);
    void this.repeat(id, watch);
    return instance;
  }

  private async repeat(id: number, watch: Watch): Promise<void> {
    const { signal } = watch.ended;
    while (!signal.aborted) {
      try {
        await clock.sleep(watch.record.pauseMs(clock.nowMs()), signal);
        const end = await this.runner.admit(watch.project, signal);
        await this.checkOnce(id, watch).finally(end);
      } catch (error) {
        if (!signal.aborted) this.log.error({ err: error, project: watch.project, instance: watch.name }, 'could not run a health check');
      }
    }
  }

  private async checkOnce(id: number, { handle, record, ended: { signal } }: Watch): Promise<void> {
    const instance = this.follow(id);
    if (instance === undefined || signal.aborted || this.isDisturbed(id)) return;
    const guest = { driver: this.runtime.driver(instance.type), spec: this.specs.known(instance), handle, config: instance.expandedConfig };
    const atMs = clock.nowMs();
    const result = await this.runner.run(guest, record.check, signal);
    if (signal.aborted || (!result.passed && this.isDisturbed(id))) return;
    if (record.note(result, atMs, clock.nowMs()))
      this.events.lifecycle(eventOf(undefined, `instance-${record.health.status}`, instance, { reason: result.message }));
    const isHeld = !result.passed && this.store.readNow((view) => isHeldByWorkflow(view, { type: 'instance', id }));
    for (const listener of this.listeners) listener(instance, record.health, isHeld);
  }

  private isDisturbed(id: number): boolean {
    return this.runtime.isFrozen(id) || this.runtime.frozenByFence.has(id) || DISTURBING.includes(this.runtime.activity(id));
  }
}
