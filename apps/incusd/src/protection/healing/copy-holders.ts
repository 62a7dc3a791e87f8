import { pastMs } from '@incus/base/clock.js';
import { REPLICATION_MAX_AGE } from '@incus/api/instances/replication.js';
import { replicationMaxAgeMs } from '@incus/api/instances/replication-config.js';
import { getInstance } from '@incus/db/repositories/instances/instances.repository.js';
import type { NodeRecord } from '@incus/db/repositories/cluster/nodes.repository.js';
import {
  completeCopies,
  fullySentCopies,
  isFinal,
  planReplication,
  type ReplicationPlan,
  updateIntervalMs,
} from '@incus/db/repositories/replication/replication-plans.js';
import type { View } from '@incus/db/store/store.js';
import { isSharedPool } from '@incus/drivers/storage/registry.js';
import type { Labelled, Layout } from '@incus/scheduler/layout.js';
import { portObstacles } from '../../instances/placement/taken-ports.js';
import { whyOwnerIsAwaited } from './absent-owner.js';
import { leaseEndedByMs } from '@incus/db/repositories/cluster/nodes-renewals.repository.js';
import { readSettings } from '@incus/db/repositories/server/server-config.repository.js';
import { sharedFact } from '@incus/db/store/shared-facts.js';
import { healingThresholdMs } from './terms.js';

/** The members whose complete copy is still wanted, newest copy first. */
export const holdersOf = (plan: ReplicationPlan): NodeRecord[] =>
  completeCopies(plan).flatMap(({ nodeId }) => plan.targets.find(({ id }) => id === nodeId) ?? []);

/** The instant of the group's oldest copy on a member. */
const oldestCopyMs = (group: readonly ReplicationPlan[], node: NodeRecord | undefined): number =>
  Math.min(...group.map((plan) => Date.parse(completeCopies(plan).find(({ nodeId }) => nodeId === node?.id)?.takenAt ?? '')));

/** The members that are holders for each instance of a group, newest copies first. */
export function commonHolders(group: readonly ReplicationPlan[]): NodeRecord[] {
  const [first = [], ...others] = group.map(holdersOf);
  return first
    .filter((node) => others.every((holders) => holders.some(({ id }) => id === node.id)))
    .sort((a, b) => oldestCopyMs(group, b) - oldestCopyMs(group, a));
}

/** The instances of the group whose copies hold a volume of this one. */
export const carriersOf = (plan: ReplicationPlan, group: readonly ReplicationPlan[]): ReplicationPlan[] =>
  group.filter(({ instance: { id } }) => id === plan.instance.id || plan.shared.some(({ carrierId }) => carrierId === id));

/** The time whose changes a copy may lack. It ends when the instance's lease has ended at the latest. */
export interface Exposure {
  readonly fromMs: number;
  readonly untilMs: number;
}

const NO_EXPOSURE: Exposure = { fromMs: 0, untilMs: 0 };

export function exposureOf(view: View, plan: ReplicationPlan, nodeId: number, lostAtMs: number): Exposure {
  const copy = completeCopies(plan).find((one) => one.nodeId === nodeId);
  if (copy !== undefined && isFinal(view, plan, copy)) return NO_EXPOSURE;
  const fromMs = pastMs(copy?.takenAt, lostAtMs) ?? -Infinity;
  return { fromMs, untilMs: leaseEndedByMs(view, plan.instance.nodeId, fromMs) };
}

/** How much of its changes the worst of these copies lacks if the instance ends at this time. */
export const lossMs = (exposures: readonly Exposure[], lostAtMs: number): number =>
  Math.max(0, ...exposures.map(({ fromMs, untilMs }) => Math.min(lostAtMs, untilMs) - fromMs));

const thresholdOf = sharedFact((view: View) => healingThresholdMs(readSettings(view)));

export const maxAgeMsOf = (view: View, { instance }: ReplicationPlan): number =>
  replicationMaxAgeMs(instance.expandedConfig, thresholdOf(view));

/** Why healing must not start the copy on a member without asking. */
export function needsConsent(
  view: View,
  plan: ReplicationPlan,
  nodeId: number,
  lostAtMs: number,
  group: readonly ReplicationPlan[] = [plan],
): string | undefined {
  const { instance } = plan;
  const awaited = whyOwnerIsAwaited(view, instance, fullySentCopies(plan).find((one) => one.nodeId === nodeId)?.mark ?? '');
  const exposures = carriersOf(plan, group).map((one) => exposureOf(view, one, nodeId, lostAtMs));
  const isOld = lossMs(exposures, lostAtMs) > maxAgeMsOf(view, plan);
  return isOld ? `its replica is older than ${REPLICATION_MAX_AGE}` : awaited;
}

/**
 * The holders in the order in which a failover tries them. First come those that the instances which must stay with this one can follow to.
 * A preferred rule costs at most one replication interval of data: it decides only among the replicas that are that close to the newest.
 * @param degraded Members with a stalled pool or share. They are avoided at the same cost at most.
 */
export function rankedHolders(
  view: View,
  group: readonly ReplicationPlan[],
  instance: Labelled | undefined,
  layout: Layout,
  degraded: readonly string[] = [],
): NodeRecord[] {
  const holders = commonHolders(group);
  const taken = new Set(group.flatMap((plan) => [...portObstacles(view, plan.instance).keys()]));
  if (instance === undefined && degraded.length === 0 && taken.size === 0) return holders;
  const takenMs = (node: NodeRecord | undefined): number => oldestCopyMs(group, node);
  const oldestMs = takenMs(holders[0]) - Math.min(...group.map(updateIntervalMs));
  const followers = (instance === undefined ? [] : layout.others(instance)).flatMap(({ project, name, rule, standing }) => {
    const tie = [instance?.rule, rule].find((one) => one?.policy === 'together' && one.isRequired);
    if (tie === undefined || standing !== 'leaving') return [];
    const follower = getInstance(view, project, name);
    const blocked = portObstacles(view, follower);
    return [
      { scope: tie.scope, copies: holdersOf(planReplication(view, follower, isSharedPool)).filter((node) => !blocked.has(node.name)) },
    ];
  });
  return holders
    .map((node) => ({
      node,
      isBlocked: taken.has(node.name),
      left: followers.filter(({ scope, copies }) => !copies.some(({ name }) => layout.isSamePlace(scope, name, node.name))).length,
      isAvoided: takenMs(node) < oldestMs || degraded.includes(node.name),
      cost: takenMs(node) >= oldestMs ? layout.judge(instance, node.name).cost : Number.MAX_SAFE_INTEGER,
    }))
    .sort(
      (a, b) =>
        Number(a.isBlocked) - Number(b.isBlocked) || a.left - b.left || Number(a.isAvoided) - Number(b.isAvoided) || a.cost - b.cost,
    )
    .map(({ node }) => node);
}
