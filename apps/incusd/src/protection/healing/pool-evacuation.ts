import { Inject, Injectable } from '@nestjs/common';
import { conflict } from '@incus/base/fault.js';
import { giveInstance } from '@incus/db/repositories/cluster/nodes-leases.repository.js';
import { findNodeById, getNode } from '@incus/db/repositories/cluster/nodes.repository.js';
import { findInstanceById, listInstancesOfMember } from '@incus/db/repositories/instances/instances.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { type InstancePlan, withStartProtection } from '@incus/scheduler/evacuation.js';
import { MovableInstances } from '../../cluster/evacuation/movable-instances.js';
import { PlanRunner } from '../../cluster/evacuation/plan-runner.js';
import { rootPool } from '../../instances/core/device-selectors.js';
import { InstanceRuntime } from '../../instances/core/instance-runtime.js';
import { requireMovePlacement } from '../../instances/core/placement-rules.js';
import { Log } from '../../core/log.js';
import { type ThisMember, ThisMemberOf } from '../../core/member/this-member.js';
import { StoreOf } from '../../core/store.port.js';

/** Gives the running instances of a pool that this member cannot reach to other members, and starts them there. */
@Injectable()
export class PoolEvacuation {
  constructor(
    @StoreOf private readonly store: Store,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @Inject(InstanceRuntime) private readonly runtime: InstanceRuntime,
    @Inject(MovableInstances) private readonly instances: MovableInstances,
    @Inject(PlanRunner) private readonly runner: PlanRunner,
    @Log private readonly log: Log,
  ) {}

  runningIn(pool: string): ReadonlySet<number> {
    const own = this.store.readNow((view) => listInstancesOfMember(view, this.thisMember.id));
    return new Set(
      own.flatMap(({ id, expandedDevices }) => (this.runtime.isRunning(id) && rootPool(expandedDevices) === pool ? [id] : [])),
    );
  }

  /** @param able The names of the members that reach the pool. */
  async giveAway(ids: ReadonlySet<number>, able: ReadonlySet<string>, signal: AbortSignal): Promise<void> {
    const self = this.store.readNow((view) => findNodeById(view, this.thisMember.id));
    if (self === undefined) return;
    const { instances, candidates } = await this.instances.of(self);
    const stuck = instances.filter(({ id }) => ids.has(id)).map((one) => ({ ...one, isRunning: false, canMoveLive: false }));
    const input = { member: self.name, instances: stuck, candidates: candidates.filter(({ name }) => able.has(name)) };
    const { plans } = await this.instances.plan({ ...input, mode: 'auto', isResumed: true }, true);
    const starts: InstancePlan[] = [];
    for (const plan of plans) starts.push(...(await this.give(plan)));
    const watcher = { progress: () => undefined, finished: () => undefined };
    for (const { name, result, reason } of await this.runner.run(undefined, starts, watcher, signal))
      if (result === 'failed') this.log.error({ instance: name, reason }, 'could not start an instance that left a silent pool');
  }

  /** @returns its start on the new member */
  private async give({ instance, steps }: InstancePlan): Promise<InstancePlan[]> {
    const move = steps.find((step) => step.kind === 'move');
    if (move === undefined) return [];
    await this.store.transaction(async (tx) => {
      const [before, target] = [findInstanceById(tx, instance.id), getNode(tx, move.to)];
      if (before === undefined) throw conflict('The instance no longer exists');
      requireMovePlacement(tx, { before, after: before, isScheduled: true }, target.id);
      giveInstance(tx, this.thisMember.id, instance.id, target.id);
    });
    this.log.warn({ instance: instance.name, to: move.to }, 'gave away an instance whose storage does not answer this member');
    return [withStartProtection({ instance: { ...instance, location: move.to }, steps: [{ kind: 'start' }], reason: 'lost its storage' })];
  }
}
