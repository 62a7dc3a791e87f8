import { Inject, Injectable } from '@nestjs/common';
import { conflict } from '@incus/base/fault.js';
import { giveInstance } from '@incus/db/repositories/cluster/nodes-leases.repository.js';
import { findNodeById, getNode } from '@incus/db/repositories/cluster/nodes.repository.js';
import {
  findInstanceById,
  type InstanceRecord,
  listInstancesByIds,
  listInstancesOfMember,
} from '@incus/db/repositories/instances/instances.repository.js';
import type { Store, View } from '@incus/db/store/store.js';
import { type InstancePlan, withStartProtection } from '@incus/scheduler/evacuation.js';
import { quote } from '@incus/api/values/go-text.js';
import { hasLocalRoot } from '@incus/db/repositories/replication/shared-volumes.js';
import { MovableInstances } from '../../cluster/evacuation/movable-instances.js';
import { PlanRunner } from '../../cluster/evacuation/plan-runner.js';
import { rootPool } from '../../instances/core/device-selectors.js';
import { InstanceRuntime } from '../../instances/core/instance-runtime.js';
import { requireMovePlacement } from '../../instances/core/placement-rules.js';
import { type ThisMember, ThisMemberOf } from '../../core/member/this-member.js';
import { StoreOf } from '../../core/store.port.js';
import { groupOf, idsOf, inGroups } from '../../projects/stacks/workload-groups.js';
import { targetOf } from './shared-failovers.js';
import { PoolEvacuationReports } from './pool-evacuation-reports.js';

/** Gives the running instances of a pool that this member cannot reach to other members, and starts them there. A stack goes whole, or stays. */
@Injectable()
export class PoolEvacuation {
  constructor(
    @StoreOf private readonly store: Store,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @Inject(InstanceRuntime) private readonly runtime: InstanceRuntime,
    @Inject(MovableInstances) private readonly instances: MovableInstances,
    @Inject(PlanRunner) private readonly runner: PlanRunner,
    @Inject(PoolEvacuationReports) private readonly reports: PoolEvacuationReports,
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
    const groups = this.store.readNow((view) => groupsOf(view, ids));
    const leaving = groups.filter(({ all }) => this.mayLeave(all, ids)).map(({ shared }) => shared);
    const leavingIds = new Set(leaving.flat());
    const stuck = instances
      .filter(({ id }) => leavingIds.has(id))
      .map((one) => ({
        ...one,
        isRunning: false,
        canMoveLive: false,
        group: (one.group ?? []).filter((id) => id === one.id || ids.has(id)),
      }));
    const input = { member: self.name, instances: stuck, candidates: candidates.filter(({ name }) => able.has(name)) };
    const { plans } = await this.instances.plan({ ...input, mode: 'auto', isResumed: true }, true);
    const starts: InstancePlan[] = [];
    for (const group of leaving) starts.push(...(await this.give(plans.filter(({ instance }) => group.includes(instance.id)))));
    const watcher = { progress: () => undefined, finished: () => undefined };
    for (const { name, result, reason } of await this.runner.run(undefined, starts, watcher, signal))
      if (result === 'failed') this.reports.couldNotStart(name, reason);
  }

  /** The pool answers again, or no instance runs in it any more. */
  forget(): void {
    this.reports.resolveAll();
  }

  /** Nothing can stop a guest that waits for its pool, so a service that runs from a different pool keeps its stack here. */
  private mayLeave(group: readonly InstanceRecord[], ids: ReadonlySet<number>): boolean {
    const holder = group.find(({ id }) => !ids.has(id) && this.runtime.isRunning(id));
    if (holder === undefined) return true;
    const reason = `${quote(holder.name)} runs from a different pool. Stop that, or turn this server off`;
    for (const { id } of group.filter((one) => ids.has(one.id))) this.reports.stays(id, reason);
    return false;
  }

  /** In one transaction, and only if all that ran have a member. @returns Their starts there. */
  private async give(group: readonly InstancePlan[]): Promise<InstancePlan[]> {
    const going = group.flatMap((plan) => (targetOf(plan) === undefined ? [] : { instance: plan.instance, to: targetOf(plan) ?? '' }));
    const held = group.find((plan) => plan.instance.ranBefore && targetOf(plan) === undefined);
    if (held !== undefined) {
      for (const { instance } of going) this.reports.stays(instance.id, `${quote(held.instance.name)} cannot leave: ${held.reason}`);
      return [];
    }
    await this.store.transaction(async (tx) => {
      for (const { instance, to } of going) {
        const [before, target] = [findInstanceById(tx, instance.id), getNode(tx, to)];
        if (before === undefined) throw conflict('The instance no longer exists');
        requireMovePlacement(tx, { before, after: before, isScheduled: true }, target.id);
        giveInstance(tx, this.thisMember.id, instance.id, target.id);
      }
    });
    for (const { instance, to } of going) this.reports.gaveAway(instance.name, to);
    return going
      .filter(({ instance }) => instance.ranBefore)
      .map(({ instance, to }) =>
        withStartProtection({ instance: { ...instance, location: to }, steps: [{ kind: 'start' }], reason: 'lost its storage' }),
      );
  }
}

/** The groups of these instances. `shared` has the IDs of those that need no copy. */
function groupsOf(view: View, ids: ReadonlySet<number>): { all: InstanceRecord[]; shared: number[] }[] {
  const items = listInstancesByIds(view, [...ids]).map((instance) => ({ instance, all: groupOf(view, instance) }));
  return inGroups(items, ({ all }) => idsOf(all)).map(([first]) => {
    const all = first?.all ?? [];
    return { all, shared: idsOf(all.filter((one) => ids.has(one.id) || !hasLocalRoot(view, one))) };
  });
}
