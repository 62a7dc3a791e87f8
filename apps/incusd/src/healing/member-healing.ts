import { Inject, Injectable } from '@nestjs/common';
import { conflict, Fault } from '@incus/base/fault.js';
import { recordOrigin } from '@incus/db/repositories/cluster/evacuation-origins.repository.js';
import { type FenceRecord, findFence, takeInstance } from '@incus/db/repositories/cluster/nodes-leases.repository.js';
import { findNode, findNodeById, type NodeRecord, setNodeState } from '@incus/db/repositories/cluster/nodes.repository.js';
import { findInstanceById, listInstancesOfMember } from '@incus/db/repositories/instances/instances.repository.js';
import { listStoragePools } from '@incus/db/repositories/storage/storage-pools.repository.js';
import type { Store, View } from '@incus/db/store/store.js';
import { isSharedPool } from '@incus/drivers/storage/registry.js';
import { type InstancePlan, withStartProtection } from '@incus/scheduler/evacuation.js';
import { MovableInstances } from '../evacuation/movable-instances.js';
import { PlanRunner } from '../evacuation/plan-runner.js';
import { lifecycleEvent } from '../events/event-hub.js';
import { rootPool } from '../instances/core/device-selectors.js';
import { requireMovePlacement } from '../instances/core/placement-rules.js';
import { Log } from '../log.js';
import type { Operation } from '../operations/operation.js';
import { OperationsService } from '../operations/operations.service.js';
import { StoreOf } from '../store.port.js';
import { Failovers } from './failovers.js';

/** Starts the instances of a fenced member on other members. `HealingService` decides when that is safe. */
@Injectable()
export class MemberHealing {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(MovableInstances) private readonly instances: MovableInstances,
    @Inject(PlanRunner) private readonly runner: PlanRunner,
    @Inject(OperationsService) private readonly operations: OperationsService,
    @Inject(Failovers) private readonly failovers: Failovers,
    @Log private readonly log: Log,
  ) {}

  async heal(node: NodeRecord, fence: FenceRecord): Promise<void> {
    const operation = this.operations.begin(undefined, {
      description: 'Healing cluster',
      project: '',
      run: (begun, signal) => this.moveAll(begun, node, fence, signal),
    });
    await operation.done;
  }

  private async moveAll(operation: Operation, node: NodeRecord, fence: FenceRecord, signal: AbortSignal): Promise<void> {
    const { instances, candidates } = await this.instances.of(node);
    const shared = this.store.readNow((view) => sharedInstances(view, node));
    // These have the fewest members to choose from, so the others are placed with regard to them.
    const { taken, isComplete } = await this.failovers.takeAll(node, fence);
    // Nothing of them runs any more, whatever was heard last.
    const lost = instances.filter(({ id }) => shared.has(id)).map((instance) => ({ ...instance, isRunning: false }));
    const { plans } = await this.instances.plan({ member: node.name, instances: lost, candidates, mode: 'auto', isResumed: true }, true);
    const stranded = plans.filter((plan) => plan.isStranded === true);
    for (const { instance, reason } of stranded)
      this.log.warn({ instance: instance.name, reason }, 'instance of a lost member not restarted elsewhere');
    for (const plan of plans) await this.take(node, fence, plan);
    // Also those that an earlier leader had taken and not started.
    const away = (await this.instances.from(node)).filter((instance) => instance.ranBefore && !instance.isRunning);
    // An instance that has failed over twice still has its first member as its origin.
    const others = instances.filter(({ id, ranBefore }) => ranBefore && taken.has(id) && !away.some((one) => one.id === id));
    const starts = [...away, ...others].map((instance) =>
      withStartProtection({ instance, steps: [{ kind: 'start' }], reason: 'ran on the lost member' }),
    );
    const watcher = { progress: (text: string) => operation.updateMetadata({ healing_progress: text }), finished: () => undefined };
    const failed = (await this.runner.run(undefined, starts, watcher, signal)).filter(({ result }) => result === 'failed');
    if (failed.length > 0) throw new Fault('internal', `Not started: ${failed.map(({ name, reason }) => `${name}: ${reason}`).join('; ')}`);
    if (stranded.length === 0 && isComplete) await this.finish(node, fence);
  }

  private async take(node: NodeRecord, fence: FenceRecord, { instance, steps }: InstancePlan): Promise<void> {
    const move = steps.find((step) => step.kind === 'move');
    if (move === undefined) return;
    await this.store.transaction(async (tx) => {
      const target = findNode(tx, move.to);
      if (target === undefined) throw conflict(`Cluster member ${JSON.stringify(move.to)} no longer exists`);
      const before = findInstanceById(tx, instance.id);
      if (before !== undefined) requireMovePlacement(tx, { before, after: before, isScheduled: true }, target.id);
      takeInstance(tx, fence, instance.id, target.id);
      recordOrigin(tx, instance.id, node.id);
    });
    this.log.info({ instance: instance.name, from: node.name, to: move.to }, 'took over an instance of a lost member');
  }

  /** As after an evacuation: what left returns when the member is restored, and nothing starts there by itself. */
  private async finish(node: NodeRecord, fence: FenceRecord): Promise<void> {
    await this.store.transaction(async (tx) => {
      if (findFence(tx, node.id)?.token !== fence.token) return;
      if (findNodeById(tx, node.id)?.state === 'created') setNodeState(tx, node.id, 'evacuated');
      tx.emit(lifecycleEvent(undefined, { action: 'cluster-member-healed', path: ['cluster', 'members', node.name], name: node.name }));
    });
  }
}

/** Keys of a member's instances whose volumes others see, too. */
export function sharedInstances(view: View, node: NodeRecord): ReadonlySet<number> {
  const pools = new Set(
    listStoragePools(view, node.id)
      .filter(isSharedPool)
      .map((pool) => pool.name),
  );
  const instances = pools.size === 0 ? [] : listInstancesOfMember(view, node.id);
  return new Set(instances.filter((instance) => pools.has(rootPool(instance.expandedDevices))).map((instance) => instance.id));
}
