import { type FenceRecord, takeInstance } from '@incus/db/repositories/cluster/nodes-leases.repository.js';
import { Inject, Injectable } from '@nestjs/common';
import type { InstancePlan } from '@incus/scheduler/evacuation.js';
import { findNode, getNode, type NodeRecord } from '@incus/db/repositories/cluster/nodes.repository.js';
import type { Store } from '@incus/db/store/store.js';
import type { Tx } from '@incus/db/store/store.types.js';
import { findInstanceById } from '@incus/db/repositories/instances/instances.repository.js';
import { messageOf } from '@incus/base/fault.js';
import { quote } from '@incus/api/values/go-text.js';
import { recordOrigin } from '@incus/db/repositories/cluster/evacuation-origins.repository.js';
import { shownTo } from '@incus/db/repositories/replication/replication-plans.js';
import { Log } from '../../core/log.js';
import { MovableInstances } from '../../cluster/evacuation/movable-instances.js';
import { StoreOf } from '../../core/store.port.js';
import { groupOf, idsOf, inGroups } from '../../projects/stacks/workload-groups.js';
import { requireMovePlacement } from '../../instances/core/placement-rules.js';
import { type Asker, TargetObstacles } from './target-obstacles.js';
import { readSharedInstances } from './shared-roots.js';
import { TargetRefusals } from './target-refusals.js';
import { replicatedPartnerOf } from './failover-groups.js';
import type { Attempt } from './failovers.js';
import { SlicedRead } from '../../core/sliced-read.js';
import { clock } from '../../core/clock.js';
import { recordFailoverEnd } from '../../instances/ends/failover-ends.js';
import { unsharedPathOf } from './unshared-paths.js';

/** The member that healing gives the instance to. Undefined: it stays. */
export const targetOf = ({ steps }: InstancePlan): string | undefined => steps.find((step) => step.kind === 'move')?.to;

const stranded = (plan: InstancePlan, reason: string): InstancePlan => ({ ...plan, steps: [], reason, isStranded: true });

/** If one that ran cannot go, none does. */
function wholeOrNothing(group: readonly InstancePlan[]): InstancePlan[] {
  const stuck = group.find((plan) => plan.instance.ranBefore && targetOf(plan) === undefined);
  return group.map((plan) =>
    stuck === undefined || targetOf(plan) === undefined
      ? plan
      : stranded(plan, `It fails over only together with ${shownTo(plan.instance, stuck.instance)}, which stays`),
  );
}

/** Gives the instances that a fenced member has on shared pools to other members. It starts nothing. */
@Injectable()
export class SharedFailovers {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(MovableInstances) private readonly instances: MovableInstances,
    @Inject(TargetObstacles) private readonly obstacles: TargetObstacles,
    @Log private readonly log: Log,
  ) {}

  /** Where they go if the member is lost now, in groups. */
  async plan(node: NodeRecord, asker: Asker, read = new SlicedRead(this.store)): Promise<InstancePlan[][]> {
    const shared = await readSharedInstances(read, node.id);
    if (shared.length === 0) return [];
    const { instances, candidates } = await this.instances.ofRecords(read, shared);
    const ran = new Set(idsOf(instances.filter(({ ranBefore }) => ranBefore)));
    // Nothing of them runs any more, whatever was heard last. A stopped one that must stay does not hold the rest of its group.
    const lost = instances.map((one) => ({
      ...one,
      isRunning: false,
      canMoveLive: false,
      group: (one.group ?? []).filter((id) => id === one.id || ran.has(id)),
    }));
    const refusals = new TargetRefusals();
    for (;;) {
      const input = { member: node.name, instances: lost.map((one) => refusals.avoiding(one)), candidates };
      const { plans } = await this.instances.plan({ ...input, mode: 'auto', isResumed: true }, true, read);
      const known = refusals.count;
      const groups = await this.confirm(plans, asker, refusals);
      if (refusals.count === known) return groups;
    }
  }

  /** Asks the targets, and adds what they refuse. */
  private async confirm(plans: readonly InstancePlan[], asker: Asker, refusals: TargetRefusals): Promise<InstancePlan[][]> {
    const arrivals = await new SlicedRead(this.store).collect(plans, (view, slice) =>
      slice.flatMap((plan) => {
        const instance = findInstanceById(view, plan.instance.id);
        const target = findNode(view, targetOf(plan) ?? '');
        if (instance === undefined) return [];
        const partner = target && replicatedPartnerOf(view, instance);
        return { plan, instance, targets: target === undefined ? [] : [target], partner, groupIds: idsOf(groupOf(view, instance)) };
      }),
    );
    const obstacleOn = await this.obstacles.of(arrivals, asker);
    const confirmed = ({ plan, instance, targets: [target], partner }: (typeof arrivals)[number], group: typeof arrivals): InstancePlan => {
      if (target === undefined) return { ...plan, reason: refusals.reasonOf(plan.instance) ?? plan.reason };
      if (partner !== undefined) return stranded(plan, `It fails over only together with ${shownTo(instance, partner)}, which stays`);
      const unshared = unsharedPathOf(instance);
      if (unshared !== undefined) return stranded(plan, unshared);
      const obstacle = obstacleOn(target.id, plan.instance.id);
      if (obstacle === undefined) return plan;
      const reason = `Member ${quote(target.name)}: ${obstacle}`;
      refusals.add(plan.instance, target.name, reason);
      const others = plan.instance.ranBefore ? group.filter((one) => one.plan !== plan) : [];
      for (const other of others) refusals.add(other.instance, target.name);
      return stranded(plan, reason);
    };
    const groups = inGroups(arrivals, ({ groupIds }) => groupIds);
    return groups.map((group) => wholeOrNothing(group.map((one) => confirmed(one, group))));
  }

  /** Takes each group in a transaction of its own. @param order IDs of instances. A group goes at the place of its first. */
  async *takeEach(node: NodeRecord, fence: FenceRecord, order: readonly number[]): AsyncGenerator<Attempt> {
    const groups = await this.plan(node, 'healing').catch((error: unknown) => this.giveUp(undefined, messageOf(error)));
    if (groups === undefined) return yield { tried: [], taken: [], isComplete: false };
    const places = new Map(order.map((id, place) => [id, place]));
    const placeOf = (group: readonly InstancePlan[]): number =>
      Math.min(...group.map(({ instance }) => places.get(instance.id) ?? order.length));
    for (const group of groups.sort((a, b) => placeOf(a) - placeOf(b))) yield await this.takeGroup(node, fence, group);
  }

  private async takeGroup(node: NodeRecord, fence: FenceRecord, group: readonly InstancePlan[]): Promise<Attempt> {
    const tried = group.map(({ instance }) => instance.id);
    const stuck = group.filter(({ isStranded }) => isStranded === true);
    const going = group.filter((plan) => targetOf(plan) !== undefined);
    for (const { instance, reason } of stuck) this.giveUp(instance.name, reason);
    const at = clock.timestamp();
    try {
      if (going.length > 0) await this.store.transaction(async (tx) => going.forEach((plan) => take(tx, fence, plan, at)));
    } catch (error) {
      for (const { instance } of going) this.giveUp(instance.name, messageOf(error));
      return { tried, taken: [], isComplete: false };
    }
    for (const plan of going)
      this.log.info({ instance: plan.instance.name, from: node.name, to: targetOf(plan) }, 'took over an instance of a lost member');
    return { tried, taken: going.map(({ instance }) => instance.id), isComplete: stuck.length === 0 };
  }

  private giveUp(instance: string | undefined, reason: string): undefined {
    this.log.warn({ instance, reason }, 'instance of a lost member not restarted elsewhere');
  }
}

function take(tx: Tx, fence: FenceRecord, plan: InstancePlan, at: string): void {
  const { id } = plan.instance;
  const target = getNode(tx, targetOf(plan) ?? '');
  const before = findInstanceById(tx, id);
  if (before !== undefined) requireMovePlacement(tx, { before, after: before, isScheduled: true }, target.id);
  takeInstance(tx, fence, id, target.id);
  recordOrigin(tx, id, fence.nodeId);
  if (before !== undefined) recordFailoverEnd(tx, before, undefined, at);
}
