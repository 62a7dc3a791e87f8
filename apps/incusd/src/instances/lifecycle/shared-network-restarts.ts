import { Inject, Injectable } from '@nestjs/common';
import { networkOwnerOf } from '@incus/api/instances/oci-network.js';
import { findInstanceById, type InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { OperationsService } from '../../core/operations/operations.service.js';
import { StoreOf } from '../../core/store.port.js';
import { resourcesOf } from '../core/instance-resources.js';
import { InstanceRuntime } from '../core/instance-runtime.js';
import { isStartProtected } from '../core/security-keys.js';
import { isMeantToRun } from '../core/meant-to-run.js';
import { InstanceRestartService } from './instance-restart.service.js';
import { InstanceStopService } from './instance-stop.service.js';
import { ownStopMs } from './power-actions.js';
import { PowerQueue } from './power-queue.js';

interface Run {
  /** Rises with each start. 0: an earlier daemon has started it. */
  readonly order: number;
  readonly sharesNetwork: boolean;
}

/** A container gets a new network namespace at each start. This restarts the containers that `oci.network` has left in its former one. */
@Injectable()
export class SharedNetworkRestarts {
  private readonly runs = new Map<number, Run>();
  /** Stopped here and not started yet, as when the owner has ended again. Its next start brings them back. */
  private readonly interrupted = new Set<number>();
  private starts = 0;
  private isActive = false;

  constructor(
    @StoreOf private readonly store: Store,
    @Inject(InstanceRuntime) private readonly runtime: InstanceRuntime,
    @Inject(PowerQueue) private readonly queue: PowerQueue,
    @Inject(InstanceStopService) private readonly stops: InstanceStopService,
    @Inject(InstanceRestartService) private readonly restarts: InstanceRestartService,
    @Inject(OperationsService) private readonly operations: OperationsService,
  ) {
    runtime.onChange((id) => this.onChange(id));
    runtime.onThaw((id) => this.onThaw(id));
  }

  start(): void {
    this.isActive = true;
    for (const [id, { order }] of this.runs) if (order > 0) this.follow(id);
  }

  stop(): void {
    this.isActive = false;
  }

  private onChange(id: number): void {
    if (!this.runtime.isRunning(id)) return void this.runs.delete(id);
    if (this.runs.has(id)) return;
    const spec = this.runtime.applied(id);
    const config = spec?.config ?? this.find(id)?.expandedConfig ?? {};
    this.runs.set(id, { order: spec === undefined ? 0 : ++this.starts, sharesNetwork: networkOwnerOf(config) !== undefined });
    this.interrupted.delete(id);
    if (this.isActive) this.follow(id);
  }

  private onThaw(id: number): void {
    if (!this.isActive || this.runs.get(id)?.sharesNetwork !== true) return;
    for (const ownerId of this.runs.keys()) this.restartIfLeft(id, ownerId);
  }

  private follow(ownerId: number): void {
    const sharing = [...this.runs].filter(([, run]) => run.sharesNetwork).map(([id]) => id);
    for (const id of new Set([...sharing, ...this.interrupted])) this.restartIfLeft(id, ownerId);
  }

  private restartIfLeft(id: number, ownerId: number): void {
    const instance = this.find(id);
    if (instance === undefined || !this.needsRestart(instance, ownerId)) return;
    this.operations.begin(undefined, {
      description: 'Restarting instance',
      project: instance.project,
      resources: resourcesOf(instance),
      outlastsDrain: true,
      run: () => this.restart(instance, ownerId),
    });
  }

  private needsRestart(instance: InstanceRecord, ownerId: number): boolean {
    const { id, project, nodeId, expandedConfig } = instance;
    const owner = this.find(ownerId);
    const ownerRun = this.runs.get(ownerId);
    if (owner?.project !== project || owner.nodeId !== nodeId || owner.name !== networkOwnerOf(expandedConfig)) return false;
    if (ownerRun === undefined || this.runtime.isHostStopping || isStartProtected(instance)) return false;
    const run = this.runs.get(id);
    if (run !== undefined) return run.order < ownerRun.order;
    return this.interrupted.has(id) && isMeantToRun(instance);
  }

  private restart(given: InstanceRecord, ownerId: number): Promise<void> {
    return this.queue.run(given, { activity: 'restart' }, async () => {
      const instance = await this.queue.current(given);
      if (!this.needsRestart(instance, ownerId) || this.runtime.isFrozen(instance.id)) return;
      this.interrupted.add(instance.id);
      if (this.runtime.isRunning(instance.id))
        await this.stops.interruptWithin(instance, ownStopMs(instance), { reason: 'shared-network', caller: undefined });
      this.runtime.awaitingOthers.add(instance.id);
      await this.restarts.restartAutomatically(instance);
    });
  }

  private find(id: number): InstanceRecord | undefined {
    return this.store.readNow((view) => findInstanceById(view, id));
  }
}
