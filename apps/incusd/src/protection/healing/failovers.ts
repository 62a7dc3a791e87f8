import { createHash, randomBytes } from 'node:crypto';
import { Inject, Injectable } from '@nestjs/common';
import { conflict, messageOf } from '@incus/base/fault.js';
import { quote } from '@incus/api/values/go-text.js';
import { recordOrigin } from '@incus/db/repositories/cluster/evacuation-origins.repository.js';
import { failOverAll } from '@incus/db/repositories/replication/failovers.repository.js';
import { isExempt } from '@incus/db/repositories/cluster/lease-exemptions.repository.js';
import {
  EXEMPT,
  type FenceRecord,
  isTentative,
  markTentative,
  takeInstance,
} from '@incus/db/repositories/cluster/nodes-leases.repository.js';
import type { NodeRecord } from '@incus/db/repositories/cluster/nodes.repository.js';
import { failoverObstacle, type ReplicationPlan, shownTo, volumeObstacle } from '@incus/db/repositories/replication/replication-plans.js';
import type { Store, View } from '@incus/db/store/store.js';
import { type Labelled, labelledOf } from '@incus/scheduler/layout.js';
import { type Candidate, isDegraded, place } from '@incus/scheduler/placement.js';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import { REPLICATION_MEMBERS } from '@incus/api/instances/replication.js';
import { clock } from '../../core/clock.js';
import { eventOf } from '../../instances/core/instance-events.js';
import { isMeantToRun } from '../../instances/core/meant-to-run.js';
import { PlacementFacts } from '../../instances/core/placement-facts.js';
import { layoutFor } from '../../instances/core/placement-rules.js';
import type { Caller } from '../../core/access/caller.js';
import { Log } from '../../core/log.js';
import { failoverMessage, lostSeconds } from '../replication/core/failover-message.js';
import { planOn } from '../replication/core/own-plan.js';
import { StoreOf } from '../../core/store.port.js';
import { commonHolders, holdersOf, needsConsent, rankedHolders } from './copy-holders.js';
import { isUnanswered } from '../../core/member/unanswered.js';
import { portObstacles } from '../../instances/placement/taken-ports.js';
import { idsOf } from '../../projects/stacks/workload-groups.js';
import { SlicedRead, slicesOf } from '../../core/sliced-read.js';
import { type Arrival, type Asker, type ObstacleLookup, TargetObstacles } from './target-obstacles.js';
import {
  companionsOf,
  type FailoverGroup,
  failoverGroupOf,
  groupsAmong,
  instancesOf,
  movingWith,
  stuckCompanionOf,
  wordedFor,
} from './failover-groups.js';
import { isHealable } from './healable-groups.js';
import { leadersOf, requiredByHand, requiredByHealing, withSharers } from './required-instances.js';
import { recordFailoverEnd } from '../../instances/ends/failover-ends.js';
import { unsharedPathOf } from './unshared-paths.js';

/** Healing plans so many instances ahead, and asks each target once about them. */
const PLANNED_AHEAD = 50;

/** One step of a pass of healing. */
export interface Attempt {
  /** The IDs of the instances that the step has dealt with, whether it could take them or not. */
  readonly tried: readonly number[];
  readonly taken: readonly number[];
  /** False: a later pass has to try again. */
  readonly isComplete: boolean;
}

interface Choice {
  /** Undefined: any that has a copy. */
  readonly member: string | undefined;
  /** The instance's member does not answer: what stays on it keeps no other instance there. */
  readonly isLost: boolean;
  /** Set for healing, which starts only copies that are recent enough at this time. */
  readonly unaskedAtMs?: number | undefined;
  /** From {@link Failovers.askTargets}. */
  readonly obstacleOn: ObstacleLookup;
}

export interface Destination {
  readonly node: NodeRecord;
  /** The part of the group that goes there. */
  readonly going: FailoverGroup;
}

interface Taking extends Pick<Choice, 'obstacleOn'> {
  readonly caller?: Caller;
  /** Undefined: the one with the newest copy. */
  readonly member?: string | undefined;
  /** Nobody has asked for it. The instance returns when its member is restored. */
  readonly isHealing: boolean;
  /** The pass that it belongs to. */
  readonly read?: SlicedRead;
  /** Set if the member has fenced itself: the IDs of the instances whose guests it has ended. */
  readonly ended?: readonly number[];
}

/** Gives the instances of a fenced member to the members that have their copies. It starts nothing. */
@Injectable()
export class Failovers {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(PlacementFacts) private readonly facts: PlacementFacts,
    @Inject(TargetObstacles) private readonly obstacles: TargetObstacles,
    @Log private readonly log: Log,
  ) {}

  /** A member that was not asked about an instance does not get it. */
  async askTargets(groups: readonly FailoverGroup[], asker: Asker): Promise<ObstacleLookup> {
    const found = await new SlicedRead(this.store).collect(groups, (view, slice) => slice.flatMap((group) => arrivalsOf(view, group)));
    // A service on a shared pool has no targets of its own, only those of its group.
    const arrivals = new Map(found.filter(({ targets }) => targets.length > 0).map((arrival) => [arrival.instance.id, arrival]));
    const obstacleOn = await this.obstacles.of([...arrivals.values()], asker);
    return (nodeId, id) =>
      arrivals.get(id)?.targets.some((node) => node.id === nodeId) === true
        ? obstacleOn(nodeId, id)
        : 'Its replica has just changed. Try again';
  }

  /**
   * The first of `rankedHolders` that can run the required instances. A member that the user has named need not be open to the scheduler.
   * @param plan The instance of the group that is asked for, and that an error is worded for.
   * @throws Fault `conflict` with the reason for each member
   */
  choose(view: View, plan: ReplicationPlan, whole: FailoverGroup, choice: Choice, candidates = this.facts.candidates(view)): Destination {
    const group = requiredOf(view, plan, whole, choice);
    const { instance } = plan;
    // Each instance of the group must come to the same member.
    const [oldest = instance] = instancesOf(group).sort((a, b) => a.id - b.id);
    const { labelled, layout } = rulesOf(view, oldest, group, choice);
    const degraded = candidates.filter(isDegraded).map((one) => one.name);
    // Stopped ones go only if they can, and by hand all do.
    const isHealing = choice.unaskedAtMs !== undefined;
    const companions = isHealing ? companionsOf(view, instance).filter((one) => isMeantToRun(one.instance)) : [];
    const stuck = isHealing ? stuckCompanionOf(view, instance) : undefined;
    if (stuck !== undefined) throw conflict(stuck);
    const reasons: string[] = [];
    for (const node of rankedHolders(view, group, labelled, layout, degraded).filter(({ name }) => name === (choice.member ?? name))) {
      const refusals = [...group, ...companions].flatMap((one) => {
        const reason = this.refusalOf(view, one, group, node, choice, candidates);
        return reason === undefined ? [] : wordedFor(instance, one.instance, reason);
      });
      if (refusals.length === 0) return { node, going: this.withFollowers(view, whole, { node, going: group }, choice, candidates) };
      reasons.push(`${node.name}: ${refusals[0]}`);
    }
    if (reasons.length === 0) throw conflict(whyNoHolder(plan, group, choice));
    throw conflict(`No replica of instance ${quote(instance.name)} can be started. ${reasons.join('; ')}`);
  }

  /**
   * Takes the instance and its group in one transaction. The caller has waited until the member's lease is over, or has ended their guests.
   * @returns The instances as they were. @throws Fault `conflict` when the member is back
   */
  async take(
    fence: FenceRecord,
    id: number,
    { caller, member, isHealing, obstacleOn, ended, read = new SlicedRead(this.store) }: Taking,
  ): Promise<InstanceRecord[]> {
    const at = clock.timestamp();
    const seed = randomBytes(8).toString('hex');
    const candidates = read.now((view) => this.facts.candidates(view));
    const choice = { member, obstacleOn, isLost: true, unaskedAtMs: isHealing ? Date.parse(fence.fencedAt) : undefined };
    const { taken, companions } = await this.store.transaction(async (tx) => {
      const own = planOn(tx, id, fence.nodeId);
      const group = failoverGroupOf(tx, own);
      const { node, going } = this.choose(tx, own, group, choice, candidates);
      const switches = going.map((plan) => ({ plan, toNodeId: node.id, at, key: keyOf(seed, plan.instance) }));
      const able = companionsOf(tx, own.instance).filter((one) => this.refusalOf(tx, one, going, node, choice, candidates) === undefined);
      if (ended !== undefined && [...going, ...able].some(({ instance }) => !ended.includes(instance.id)))
        throw conflict('The group of the instance was changed during the failover. Try again');
      // A final fence would let others take the shared volumes of the guests that run on.
      const staysTentative = ended !== undefined && isTentative(tx, fence.nodeId);
      const records = await failOverAll(tx, fence, switches);
      for (const { instance } of able) {
        takeInstance(tx, fence, instance.id, node.id);
        if (isHealing) recordOrigin(tx, instance.id, fence.nodeId);
      }
      for (const [instance, record] of records) {
        if (isHealing) recordOrigin(tx, instance.id, fence.nodeId);
        const context = { from: record.from, to: record.to, copy_taken_at: record.takenAt, lost_seconds: lostSeconds(record) };
        tx.emit(eventOf(caller, 'instance-failed-over', instance, context));
      }
      for (const { instance } of [...going, ...able]) recordFailoverEnd(tx, instance, caller, at);
      if (staysTentative) markTentative(tx, fence);
      return { taken: records, companions: instancesOf(able) };
    });
    for (const [{ name, project }, failover] of taken)
      this.log.warn({ instance: name, project, lostSeconds: lostSeconds(failover) }, failoverMessage(failover));
    return [...taken.keys(), ...companions];
  }

  /**
   * Takes the groups of these instances in their order, each in a transaction of its own.
   * @param seen The instances that the pass has planned already.
   */
  async *takeEach(read: SlicedRead, fence: FenceRecord, ids: readonly number[], seen: Set<number>): AsyncGenerator<Attempt> {
    for (const some of slicesOf(ids, PLANNED_AHEAD)) {
      const groups = await read.collect(some, (view, slice) => groupsAmong(view, fence.nodeId, slice, seen));
      const obstacleOn = await this.askTargets(groups.filter(isHealable), 'healing');
      for (const group of groups) {
        const tried = idsOf(instancesOf(group));
        const taken = isHealable(group) ? await this.takeGroup(fence, group, { isHealing: true, obstacleOn, read }) : [];
        yield { tried, taken, isComplete: !isHealable(group) || tried.every((id) => taken.includes(id)) };
      }
    }
  }

  /** @returns The IDs of the instances that were taken. */
  private async takeGroup(fence: FenceRecord, group: FailoverGroup, taking: Taking): Promise<number[]> {
    const taken: number[] = [];
    for (const { instance } of leadersOf(group)) {
      if (taken.includes(instance.id)) continue;
      try {
        taken.push(...idsOf(await this.take(fence, instance.id, taking)));
      } catch (error) {
        if (isUnanswered(error)) throw error;
        this.log.warn({ instance: instance.name, reason: messageOf(error) }, 'instance of a lost member not restarted elsewhere');
      }
    }
    return taken;
  }

  /** Adds the other instances of the group that can go to the same member. */
  private withFollowers(
    view: View,
    group: FailoverGroup,
    required: Destination,
    choice: Choice,
    candidates: readonly Candidate[],
  ): FailoverGroup {
    const { node } = required;
    let { going } = required;
    for (const follower of group.filter((one) => !required.going.includes(one))) {
      const more = withSharers(group, [...going, follower]);
      const added = more.filter((one) => !going.includes(one));
      const hasCopies = idsOf(commonHolders(added)).includes(node.id);
      if (hasCopies && added.every((one) => this.refusalOf(view, one, more, node, choice, candidates) === undefined)) going = more;
    }
    return going;
  }

  private refusalOf(
    view: View,
    plan: ReplicationPlan,
    group: FailoverGroup,
    node: NodeRecord,
    choice: Choice,
    candidates: readonly Candidate[],
  ): string | undefined {
    const { id, nodeId, project, expandedDevices: devices, architecture } = plan.instance;
    const { isLost, unaskedAtMs } = choice;
    const { labelled, layout } = rulesOf(view, plan.instance, group, choice);
    const wish = this.facts.wish(view, project, { devices, architectures: [architecture], group: '', labelled });
    // A user may rescue the instance of a lost member, and change its port afterwards.
    const takenPorts = isLost && unaskedAtMs === undefined ? undefined : portObstacles(view, plan.instance);
    const own = candidates.filter(({ name }) => name === node.name);
    return (
      place(own, { ...wish, takenPorts, isByHand: true }, layout).refused.get(node.name) ??
      (isLost ? failoverObstacle : volumeObstacle)(view, plan, node.id, idsOf(instancesOf(group))) ??
      (isLost && isExempt(view, id, nodeId) ? EXEMPT : undefined) ??
      choice.obstacleOn(node.id, id) ??
      (unaskedAtMs === undefined ? undefined : unsharedPathOf(plan.instance)) ??
      (unaskedAtMs === undefined || plan.volumes.length === 0 ? undefined : needsConsent(view, plan, node.id, unaskedAtMs, group))
    );
  }
}

/** The instances that go with a group, each with the members that it may come to. */
function arrivalsOf(view: View, group: FailoverGroup): Arrival[] {
  const own = group.map((plan) => ({ instance: plan.instance, targets: holdersOf(plan) }));
  const targets = [...new Map(own.flatMap((one) => one.targets).map((node) => [node.id, node])).values()];
  const [first] = targets.length === 0 ? [] : instancesOf(group);
  const companions = first === undefined ? [] : companionsOf(view, first);
  return [...own, ...companions.map(({ instance }) => ({ instance, targets }))];
}

function requiredOf(view: View, plan: ReplicationPlan, group: FailoverGroup, { isLost, unaskedAtMs, member }: Choice): FailoverGroup {
  if (!isLost) return group;
  return unaskedAtMs === undefined ? requiredByHand(view, group, plan, member) : requiredByHealing(group, plan);
}

const labelOf = ({ project, name, expandedConfig }: InstanceRecord): Labelled | undefined => labelledOf(project, name, expandedConfig);

function rulesOf(view: View, instance: InstanceRecord, group: FailoverGroup, { isLost }: Choice) {
  const labelled = labelOf(instance);
  const layout = layoutFor(view, labelled);
  if (isLost) layout.markLeaving(instance.location);
  else for (const leaving of movingWith(view, group).flatMap((one) => labelOf(one) ?? [])) layout.mark(leaving, 'leaving');
  return { labelled, layout };
}

function whyNoHolder(plan: ReplicationPlan, group: FailoverGroup, { member, isLost }: Choice): string {
  const { instance } = plan;
  const subject = `Instance ${quote(instance.name)}`;
  const lacking = [plan, ...group].find((one) => !holdersOf(one).some(({ name }) => name === (member ?? name)));
  if (lacking === undefined)
    return `${subject} fails over only together with others, and no member has replicas of all. Give them the same ${REPLICATION_MEMBERS}`;
  const who = lacking === plan ? subject : `${subject} fails over only together with ${shownTo(instance, lacking.instance)}, which`;
  const mayFallBack = isLost && lacking.replicas.some(({ state }) => state === 'diverged');
  const advice = `. Wait for ${quote(instance.location)}. If it is gone for good, "incus cluster remove --force ${instance.location}" goes back to the data from before the last failover`;
  return `${who} has no complete replica${member === undefined ? '' : ` on ${quote(member)}`}${mayFallBack ? advice : ''}`;
}

/** Each row needs a key of its own, and a transaction gets its random values from outside. */
const keyOf = (seed: string, { id }: InstanceRecord): string => createHash('sha256').update(`${seed}/${id}`).digest('hex').slice(0, 16);
