import { Inject, Injectable } from '@nestjs/common';
import { Fault } from '@incus/base/fault.js';
import { type FenceRecord, findFence } from '@incus/db/repositories/cluster/nodes-leases.repository.js';
import { findNode, type NodeRecord } from '@incus/db/repositories/cluster/nodes.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { type MovableInstance, withStartProtection } from '@incus/scheduler/evacuation.js';
import { MovableInstances } from '../../cluster/evacuation/movable-instances.js';
import { PlanRunner } from '../../cluster/evacuation/plan-runner.js';
import { lifecycleEvent } from '../../core/events/event-hub.js';
import type { Operation } from '../../core/operations/operation.js';
import { OperationsService } from '../../core/operations/operations.service.js';
import { StoreOf } from '../../core/store.port.js';
import { Failovers } from './failovers.js';
import { SharedFailovers } from './shared-failovers.js';

/**
 * Starts the instances of a fenced member on other members. `HealingService` decides when that is safe. The state of the member does not
 * change, so it is in service again as soon as it is back.
 */
@Injectable()
export class MemberHealing {
  /** IDs of instances. A start may outlast the pause between two attempts to heal. */
  private readonly starting = new Set<number>();

  constructor(
    @StoreOf private readonly store: Store,
    @Inject(MovableInstances) private readonly instances: MovableInstances,
    @Inject(PlanRunner) private readonly runner: PlanRunner,
    @Inject(OperationsService) private readonly operations: OperationsService,
    @Inject(Failovers) private readonly failovers: Failovers,
    @Inject(SharedFailovers) private readonly shared: SharedFailovers,
  ) {}

  /** @returns Whether nothing is left to do. */
  async heal(node: NodeRecord, fence: FenceRecord): Promise<boolean> {
    let isComplete = false;
    const operation = this.operations.begin(undefined, {
      description: 'Healing cluster',
      project: '',
      run: async (begun, signal) => void (isComplete = await this.moveAll(begun, node, fence, signal)),
    });
    await operation.done;
    return isComplete;
  }

  /** For a member that is back, so that no further attempt to heal follows. */
  async startTaken(node: NodeRecord): Promise<void> {
    const due = (await this.notStarted(node)).filter(({ id, ranBefore }) => ranBefore && !this.starting.has(id));
    if (due.length === 0) return;
    const run = (operation: Operation, signal: AbortSignal): Promise<void> => this.startAll(operation, due, signal);
    await this.operations.begin(undefined, { description: 'Healing cluster', project: '', run }).done;
  }

  private async moveAll(operation: Operation, node: NodeRecord, fence: FenceRecord, signal: AbortSignal): Promise<boolean> {
    const { instances } = await this.instances.of(node);
    // These have the fewest members to choose from, so the others are placed with regard to them.
    const copies = await this.failovers.takeAll(node, fence);
    const shared = await this.shared.takeAll(node, fence);
    // An instance that has failed over twice may still have its first member as its origin.
    const taken = instances.filter(({ id }) => copies.taken.has(id) || shared.taken.has(id));
    const earlier = await this.notStarted(node);
    const due = [...new Map([...taken, ...earlier].map((one) => [one.id, one])).values()].filter(({ ranBefore }) => ranBefore);
    const fresh = due.filter(({ id }) => !this.starting.has(id));
    await this.startAll(operation, fresh, signal);
    const isComplete = copies.isComplete && shared.isComplete && fresh.length === due.length;
    if (isComplete && taken.length + due.length > 0) await this.announce(node, fence);
    return isComplete;
  }

  /** @throws Fault that names those which did not start */
  private async startAll(operation: Operation, instances: readonly MovableInstance[], signal: AbortSignal): Promise<void> {
    const plans = instances.map((instance) =>
      withStartProtection({ instance, steps: [{ kind: 'start' }], reason: 'ran on the lost member' }),
    );
    const forget = (ended: readonly { readonly project: string; readonly name: string }[]): void => {
      for (const { id, project, name } of instances)
        if (ended.some((one) => one.project === project && one.name === name)) this.starting.delete(id);
    };
    for (const { id } of instances) this.starting.add(id);
    const progress = (text: string): void => operation.updateMetadata({ healing_progress: text });
    const results = await this.runner.run(undefined, plans, { progress, finished: (all) => forget(all.slice(-1)) }, signal);
    const failed = results.filter(({ result }) => result === 'failed');
    if (failed.length > 0) throw new Fault('internal', `Not started: ${failed.map(({ name, reason }) => `${name}: ${reason}`).join('; ')}`);
  }

  /** Those that an earlier attempt or leader had taken, and that do not run. */
  private async notStarted(node: NodeRecord): Promise<MovableInstance[]> {
    return (await this.instances.from(node)).filter(({ isRunning, location }) => !isRunning && this.isInService(location));
  }

  private isInService(member: string): boolean {
    return this.store.readNow((view) => findNode(view, member))?.state === 'created';
  }

  private async announce(node: NodeRecord, fence: FenceRecord): Promise<void> {
    await this.store.transaction(async (tx) => {
      if (findFence(tx, node.id)?.token !== fence.token) return;
      tx.emit(lifecycleEvent(undefined, { action: 'cluster-member-healed', path: ['cluster', 'members', node.name], name: node.name }));
    });
  }
}
