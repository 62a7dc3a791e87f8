import { Inject, Injectable } from '@nestjs/common';
import { publicMessageOf } from '@incus/base/fault.js';
import type { FailoverProtection } from '@incus/api/cluster/protection.js';
import { quote } from '@incus/api/values/go-text.js';
import { isExempt } from '@incus/db/repositories/cluster/lease-exemptions.repository.js';
import { EXEMPT, findFence } from '@incus/db/repositories/cluster/nodes-leases.repository.js';
import { type NodeRecord, nodesNow } from '@incus/db/repositories/cluster/nodes.repository.js';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import { findFailover } from '@incus/db/repositories/replication/failovers.repository.js';
import { failoverObstacle, replicatedIds, type ReplicationPlan } from '@incus/db/repositories/replication/replication-plans.js';
import { globalConfigNow } from '@incus/db/repositories/server/server-config.repository.js';
import type { Store, View } from '@incus/db/store/store.js';
import type { Candidate } from '@incus/scheduler/placement.js';
import { clock } from '../../core/clock.js';
import { mayLeaveMember } from '../../cluster/evacuation/movable-instances.js';
import { PlacementFacts } from '../../instances/core/placement-facts.js';
import { isStartProtected } from '../../instances/core/security-keys.js';
import { keepsQuorumWithout } from '../../core/member/fault-tolerance.js';
import { StoreOf } from '../../core/store.port.js';
import { type Peers, PeersOf } from '../../core/member/peers.js';
import { acrossCuts } from '../../core/member/cut-links.js';
import { carriersOf, type Exposure, exposureOf, holdersOf, lossMs, needsConsent } from './copy-holders.js';
import { type Destination, Failovers } from './failovers.js';
import { readSharedInstances } from './shared-roots.js';
import { ABSENCE_MS, fencedByMs, healingThresholdMs } from './terms.js';
import { leaseToAwaitMs, markOffAdvice } from './absent-owner.js';
import type { Asker, ObstacleLookup } from './target-obstacles.js';
import { type FailoverGroup, groupsAmong, replicatedPartnerOf, stayingIn, wordedFor } from './failover-groups.js';
import { SharedFailovers, targetOf } from './shared-failovers.js';
import { basisOf, type PlanBasis } from './plan-basis.js';
import { HEALS_STALLED_POOLS, stalledPoolOf } from './stalled-pools.js';
import { sharedFact } from '@incus/db/store/shared-facts.js';
import { KEPT_SLICE, SlicedRead } from '../../core/sliced-read.js';
import { NO_WATCHDOG, usesSan } from './san-watchdog.js';
import { unsharedPathOf } from './unshared-paths.js';

/** Why a failover is not automatic, or waits. `status/gap-remedies.ts` has the actions for each. */
export type FailoverGap =
  | 'not-clustered'
  | 'not-replicated'
  | 'not-replicable'
  | 'follows-instance'
  | 'healing-off'
  | 'member-evacuated'
  | 'no-quorum'
  | 'no-lease'
  | 'awaits-member'
  | 'link-cut'
  | 'no-copy'
  | 'replication-blocked'
  | 'no-target'
  | 'stays-on-member'
  | 'needs-consent'
  | 'lease-exempt'
  | 'pool-stalled';

export const noFailover = (status: 'blocked' | 'none', x_code: FailoverGap, reason: string): FailoverProtection => ({
  ...{ status, x_code, reason, member: '', loses_seconds: null, proven_at: null },
});

export const NO_COPY_YET = 'It has no complete replica';
const STAYS_STOPPED = 'It stays stopped there, because security.protection.start is set';
const HEALING_OFF = noFailover('none', 'healing-off', 'cluster.healing_threshold is not set');

export interface PlannedFailover {
  readonly instance: InstanceRecord;
  /** The volumes that its replica carries. */
  readonly volumeIds: readonly number[];
  readonly outlook: FailoverProtection;
  /** Of the replicas that it would start from. With them, `loses_seconds` can be told for a later time. */
  readonly exposures?: readonly Exposure[] | undefined;
  /** Undefined on a shared pool, and behind a fence. */
  readonly basis?: PlanBasis | undefined;
}

/** What the plans for all instances of a member depend on. */
export interface Situation {
  readonly node: NodeRecord;
  /** What keeps them all from a failover. */
  readonly common: FailoverProtection | undefined;
  /** Why healing would wait for the member. */
  readonly delay: string | undefined;
  readonly candidates: Candidate[];
}

export function lostSecondsAt(exposures: readonly Exposure[], lostAtMs: number): number | null {
  const lostMs = lossMs(exposures, lostAtMs);
  return lostMs === Infinity ? null : Math.ceil(lostMs / 1000);
}

const fenceOf = sharedFact(findFence);

/** @returns The member for the group, or why there is none. */
type Choose = (plan: ReplicationPlan, unaskedAtMs: number | undefined) => NodeRecord | string;

/** A dry run of healing: what would become of the instances of a member if it were lost now. It decides with the same code. */
@Injectable()
export class FailoverPlans {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(Failovers) private readonly failovers: Failovers,
    @Inject(SharedFailovers) private readonly shared: SharedFailovers,
    @Inject(PlacementFacts) private readonly facts: PlacementFacts,
    @PeersOf private readonly peers: Peers,
  ) {}

  /** @returns For the instances that are replicated or on a shared pool. */
  async of(node: NodeRecord, asker: Asker): Promise<PlannedFailover[]> {
    const read = new SlicedRead(this.store);
    const situation = this.situationOf(node, this.candidates());
    const ids = read.now((view) => replicatedIds(view, node.id));
    return this.withSharedPools(read, situation, asker, await this.ofReplicated(read, situation, asker, ids));
  }

  /** Replicas decide where an instance goes, so the instances of the members are not counted. */
  candidates(): Candidate[] {
    return this.store.readNow((view) => this.facts.candidates(view, new Map()));
  }

  situationOf(node: NodeRecord, candidates: Candidate[]): Situation {
    return { node, common: this.obstacleOf(node), delay: this.delayOf(node), candidates };
  }

  /** Equal as long as the members are in a state that leads to the same plans for replicated instances. */
  fingerprintOf(servers: readonly NodeRecord[], candidates: readonly Candidate[]): string {
    const cuts = servers.map((node) => this.peers.cutFrom(node));
    // A restart only ranks members, as their load does.
    const states = candidates.map(({ isRestarting: _isRestarting, pools, networks, ...state }) => [state, [...pools], [...networks]]);
    return JSON.stringify([cuts, states, globalConfigNow(this.store).bool(HEALS_STALLED_POOLS)]);
  }

  /** Plans these instances with their groups. {@link withSharedPools} completes the result. */
  async ofReplicated(read: SlicedRead, situation: Situation, asker: Asker, ids: readonly number[]): Promise<PlannedFailover[]> {
    const { node, common, candidates } = situation;
    const seen = new Set<number>();
    const groups = await read.collect(ids, (view, slice) => groupsAmong(view, node.id, slice, seen));
    const obstacleOn = await this.failovers.askTargets(common === undefined ? groups : [], asker);
    const ofGroup = (view: View, group: FailoverGroup): PlannedFailover[] => {
      const choose = this.chooser(view, group, candidates, obstacleOn);
      const fence = fenceOf(view, node.id);
      const lostAtMs = fence === undefined ? clock.nowMs() : Date.parse(fence.fencedAt);
      return group.map((plan) => {
        const found = common === undefined ? this.ofCopies(view, plan, group, choose, lostAtMs) : { outlook: common };
        const outlook = common ?? this.withStall(node, group, this.withCuts(plan, found.outlook));
        return {
          instance: plan.instance,
          volumeIds: plan.volumes.map(({ id }) => id),
          outlook: { ...outlook, proven_at: findFailover(view, plan.instance.id)?.at ?? null },
          exposures: outlook.member === '' ? undefined : found.exposures,
          basis: fence === undefined ? basisOf(view, plan, group, common === undefined ? obstacleOn : undefined, lostAtMs) : undefined,
        };
      });
    };
    return read.collect(groups, (view, slice) => slice.flatMap((group) => ofGroup(view, group)));
  }

  /** Adds all instances that the member has on shared pools. @param replicated Must have those that are in a group with one of them. */
  async withSharedPools(
    read: SlicedRead,
    { node, common, delay }: Situation,
    asker: Asker,
    replicated: readonly PlannedFailover[],
  ): Promise<PlannedFailover[]> {
    const found = new Map(replicated.map((one) => [one.instance.id, one]));
    for (const one of await this.ofSharedPools(read, node, asker, common, found))
      found.set(one.instance.id, { ...one, volumeIds: found.get(one.instance.id)?.volumeIds ?? [] });
    return read.map([...found.values()], (_view, one) => ({ ...one, outlook: withRemarks(one, delay) }), KEPT_SLICE);
  }

  private async ofSharedPools(
    read: SlicedRead,
    node: NodeRecord,
    asker: Asker,
    common: FailoverProtection | undefined,
    replicated: ReadonlyMap<number, PlannedFailover>,
  ): Promise<Omit<PlannedFailover, 'volumeIds'>[]> {
    const shared = await readSharedInstances(read, node.id);
    const planned = common === undefined && shared.length > 0 ? await this.shared.plan(node, asker, read).catch(publicMessageOf) : [];
    const byId = new Map(typeof planned === 'string' ? [] : planned.flat().map((plan) => [plan.instance.id, plan]));
    return read.map(shared, (view, instance) => {
      const plan = byId.get(instance.id);
      const [member, reason] = plan === undefined ? [undefined, typeof planned === 'string' ? planned : ''] : [targetOf(plan), plan.reason];
      const asCompanion = common === undefined ? ofCompanion(view, instance, replicated) : undefined;
      return { instance, outlook: asCompanion ?? ofShared(view, instance, member, reason, common) };
    });
  }

  private delayOf(node: NodeRecord): string | undefined {
    const leaseMs = this.store.readNow((view) => leaseToAwaitMs(view, node.id)) ?? 0;
    if (leaseMs < ABSENCE_MS || !this.mayBeOff(node)) return undefined;
    return `Healing waits up to ${Math.ceil(fencedByMs(leaseMs) / 60_000)} minutes for the lease of ${quote(node.name)}. ${markOffAdvice(node.name)}`;
  }

  private mayBeOff(node: NodeRecord): boolean {
    return !this.peers.isHostUp(node) && this.peers.cutFrom(node).length === 0;
  }

  /** What keeps all instances of the member from a failover. */
  private obstacleOf(node: NodeRecord): FailoverProtection | undefined {
    const name = quote(node.name);
    if (healingThresholdMs(globalConfigNow(this.store)) === undefined) return HEALING_OFF;
    if (node.state === 'evacuated') return noFailover('none', 'member-evacuated', `Member ${name} is evacuated`);
    const status = acrossCuts(this.store.log.status(), this.peers.cutLinks(), node.identity?.member);
    const nodes = nodesNow(this.store);
    if (!keepsQuorumWithout(status, nodes, [node.id])) {
      const silent = new Set(status.members.flatMap(({ id, reachable }) => (reachable ? [] : [id])));
      const away = nodes.filter(({ id, identity }) => id !== node.id && silent.has(identity?.member ?? ''));
      const remedy = away.length === 0 ? 'Add a third member' : this.remedyFor(away);
      return noFailover('blocked', 'no-quorum', `The cluster would have no quorum without ${name}. ${remedy}`);
    }
    if (this.store.readNow((view) => leaseToAwaitMs(view, node.id)) !== undefined) return undefined;
    const advice = this.mayBeOff(node) ? `. ${markOffAdvice(node.name)}` : '';
    return noFailover(
      'blocked',
      advice === '' ? 'no-lease' : 'awaits-member',
      `Member ${name} has no lease, so nothing proves that its instances have stopped${advice}`,
    );
  }

  private remedyFor(away: readonly NodeRecord[]): string {
    const [cut] = away.flatMap((node) => this.peers.cutFrom(node).map(({ name }) => `${quote(node.name)} and ${quote(name)}`));
    return cut === undefined ? `Bring back ${away.map(({ name }) => quote(name)).join(', ')}` : `Repair the link between ${cut}`;
  }

  /** A member that reaches both ends of a cut link would see nothing wrong. */
  private withCuts(plan: ReplicationPlan, found: FailoverProtection): FailoverProtection {
    const holders = holdersOf(plan);
    const cutOff = holders.filter((node) => this.peers.cutFrom(node).some(({ isLeader }) => isLeader));
    if (cutOff.length > 0 && cutOff.length === holders.length)
      return noFailover('blocked', 'link-cut', `The leader reaches no member that has a replica. ${this.remedyFor(cutOff)}`);
    const notes = holders
      .filter((node) => this.peers.cutFrom(node).some(({ name }) => name === plan.instance.location))
      .map(({ name }) => `The replica on ${quote(name)} is not updated, because the link to it is cut`);
    return { ...found, reason: [found.reason, ...notes].filter(Boolean).join('. ') };
  }

  /** A member that answers is not healed, so it must give the group away itself. */
  private withStall(node: NodeRecord, group: FailoverGroup, found: FailoverProtection): FailoverProtection {
    const pool = this.peers.isReachable(node) ? stalledPoolOf(group, this.peers.presenceOf(node)?.stalled) : undefined;
    if (pool === undefined || found.member === '') return found;
    const stall = `Storage pool ${quote(pool)} of ${quote(node.name)} does not answer`;
    if (found.status !== 'automatic' || globalConfigNow(this.store).bool(HEALS_STALLED_POOLS)) return found;
    return {
      ...found,
      status: 'manual',
      x_code: 'pool-stalled' satisfies FailoverGap,
      reason: `${stall}, and ${HEALS_STALLED_POOLS} is false`,
    };
  }

  /** A member that will do for one instance does for those that go with it, so it is looked for once. */
  private chooser(view: View, group: FailoverGroup, candidates: Candidate[], obstacleOn: ObstacleLookup): Choose {
    const chosen = new Map<boolean, Destination>();
    return (plan, unaskedAtMs) => {
      const isByHand = unaskedAtMs === undefined;
      const choice = { member: undefined, isLost: true, unaskedAtMs, obstacleOn };
      try {
        const known = chosen.get(isByHand);
        const found = known?.going.includes(plan) === true ? known : this.failovers.choose(view, plan, group, choice, candidates);
        chosen.set(isByHand, found);
        return found.going.includes(plan) ? found.node : `It cannot follow the rest of its group to ${quote(found.node.name)}`;
      } catch (error) {
        return publicMessageOf(error);
      }
    };
  }

  private ofCopies(
    view: View,
    plan: ReplicationPlan,
    group: FailoverGroup,
    choose: Choose,
    lostAtMs: number,
  ): Pick<PlannedFailover, 'outlook' | 'exposures'> {
    if (holdersOf(plan).length === 0) {
      const obstacle = failoverObstacle(view, plan);
      return { outlook: noFailover('blocked', obstacle === undefined ? 'no-copy' : 'replication-blocked', obstacle ?? NO_COPY_YET) };
    }
    const staying = stayingIn(group);
    const unasked =
      staying === undefined ? choose(plan, lostAtMs) : wordedFor(plan.instance, staying, 'cluster.evacuate keeps it on its member');
    const target = typeof unasked === 'string' ? choose(plan, undefined) : unasked;
    if (typeof target === 'string') return { outlook: noFailover('blocked', 'no-target', target) };
    const exposures = carriersOf(plan, group).map((one) => exposureOf(view, one, target.id, lostAtMs));
    const unshared = unsharedPathOf(plan.instance);
    const gap: FailoverGap = staying === undefined && unshared === undefined ? 'needs-consent' : 'stays-on-member';
    const outlook: FailoverProtection = {
      ...(typeof unasked === 'string' && { x_code: gap }),
      status: typeof unasked === 'string' ? 'manual' : 'automatic',
      member: target.name,
      loses_seconds: lostSecondsAt(exposures, lostAtMs),
      reason: typeof unasked === 'string' ? (unshared ?? needsConsent(view, plan, target.id, lostAtMs, group) ?? unasked) : '',
      proven_at: null,
    };
    return { outlook, exposures };
  }
}

/** @param delay Why healing would wait for the instance's member. */
function withRemarks({ instance, outlook }: PlannedFailover, delay: string | undefined): FailoverProtection {
  if (outlook.status !== 'automatic') return outlook;
  if (delay !== undefined) return { ...outlook, reason: delay, x_code: 'awaits-member' satisfies FailoverGap };
  return isStartProtected(instance) ? { ...outlook, reason: STAYS_STOPPED } : outlook;
}

/** @returns Undefined unless the instance goes with a replicated service. */
function ofCompanion(view: View, instance: InstanceRecord, found: ReadonlyMap<number, PlannedFailover>): FailoverProtection | undefined {
  const partner = mayLeaveMember(view, instance) ? replicatedPartnerOf(view, instance) : undefined;
  const outlook = partner && found.get(partner.id)?.outlook;
  if (partner === undefined || outlook === undefined) return undefined;
  const reason = outlook.status === 'automatic' ? '' : wordedFor(instance, partner, outlook.reason);
  return { ...outlook, reason, loses_seconds: outlook.member === '' ? null : 0, proven_at: null };
}

function ofShared(
  view: View,
  instance: InstanceRecord,
  member: string | undefined,
  reason: string,
  common: FailoverProtection | undefined,
): FailoverProtection {
  if (!mayLeaveMember(view, instance)) return noFailover('none', 'stays-on-member', reason || 'Its configuration keeps it on its member');
  if (common !== undefined) return common;
  if (member === undefined) return noFailover('blocked', 'no-target', reason);
  if (isExempt(view, instance.id, instance.nodeId))
    return noFailover('blocked', 'lease-exempt', usesSan(view, instance) ? NO_WATCHDOG : EXEMPT);
  return { status: 'automatic', member, loses_seconds: 0, reason: '', proven_at: null };
}
