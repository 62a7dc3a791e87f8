/** Which instances one failover takes, and what it leaves on the lost member (decision 101). */
import { type InstanceRecord, listInstancesByIds } from '@incus/db/repositories/instances/instances.repository.js';
import {
  carriedVolumes,
  planReplication,
  type ReplicationPlan,
  sharedRootObstacle,
  shownTo,
} from '@incus/db/repositories/replication/replication-plans.js';
import type { View } from '@incus/db/store/store.types.js';
import { replicationEntries } from '@incus/api/instances/replication-config.js';
import { isFalse, isTrue, quote } from '@incus/api/values/go-text.js';
import { isHostDataDisk } from '@incus/api/server/stack.js';
import { isSharedPool } from '@incus/drivers/storage/registry.js';
import { groupOf, idsOf } from '../../projects/stacks/workload-groups.js';
import { mountsOf } from '../../projects/stacks/workloads.js';
import { staysWithMember } from '../../instances/core/stays-with-member.js';
import { isMeantToRun } from '../../instances/core/meant-to-run.js';
import { holdersOf } from './copy-holders.js';
import { hasLocalRoot } from '@incus/db/repositories/replication/shared-volumes.js';
import { mayLeaveMember } from '../../cluster/evacuation/movable-instances.js';

/** In the order in which they start. */
export type FailoverGroup = readonly ReplicationPlan[];

export const instancesOf = (group: FailoverGroup): InstanceRecord[] => group.map(({ instance }) => instance);

/** A stopped instance without a copy counts only if others need a volume from that copy. */
const takesPart = (plan: ReplicationPlan): boolean =>
  plan.targets.length > 0 && (isMeantToRun(plan.instance) || holdersOf(plan).length > 0 || carriedVolumes(plan).length > 0);

/** The replicated instances of its group. */
export function failoverGroupOf(view: View, plan: ReplicationPlan): FailoverGroup {
  if (!takesPart(plan)) return [plan];
  return groupOf(view, plan.instance)
    .map((instance) => (instance.id === plan.instance.id ? plan : planReplication(view, instance, isSharedPool)))
    .filter(takesPart);
}

/**
 * The groups of those of these instances that are on the member, in the order of `ids`.
 * @param seen The instances of earlier groups, which are left out. It gets those of the result.
 */
export function groupsAmong(view: View, nodeId: number, ids: readonly number[], seen: Set<number>): FailoverGroup[] {
  const found = new Map(listInstancesByIds(view, ids).map((instance) => [instance.id, instance]));
  const groups: FailoverGroup[] = [];
  for (const id of ids) {
    const instance = found.get(id);
    if (instance?.nodeId !== nodeId || seen.has(id)) continue;
    const group = failoverGroupOf(view, planReplication(view, instance, isSharedPool)).filter((plan) => !seen.has(plan.instance.id));
    for (const plan of group) seen.add(plan.instance.id);
    groups.push(group);
  }
  return groups;
}

const onSharedPools = (view: View, instance: InstanceRecord): InstanceRecord[] =>
  groupOf(view, instance).filter((other) => other.id !== instance.id && !hasLocalRoot(view, other));

/** The services of its group that are on a shared pool. They need no copy, and go in the same transaction. */
export const companionsOf = (view: View, instance: InstanceRecord): FailoverGroup =>
  onSharedPools(view, instance)
    .filter((other) => mayLeaveMember(view, other))
    .map((other) => planReplication(view, other, isSharedPool));

/** Why healing leaves the group: a service that ran, and is to be protected like the others, cannot leave its shared pool's member. */
export function stuckCompanionOf(view: View, instance: InstanceRecord): string | undefined {
  const isProtected = (other: InstanceRecord): boolean => isMeantToRun(other) && replicationEntries(other.expandedConfig).length > 0;
  const stuck = onSharedPools(view, instance).find((other) => isProtected(other) && !mayLeaveMember(view, other));
  return stuck && wordedFor(instance, stuck, sharedRootObstacle(view, stuck) ?? 'Its configuration keeps it on its member');
}

/** Those that a failover moves while their member answers, in the order in which they start. */
export function movingWith(view: View, group: FailoverGroup): InstanceRecord[] {
  const replicated = instancesOf(group);
  const all = replicated.slice(0, 1).flatMap((first) => groupOf(view, first));
  const moving = all.filter((one) => !hasLocalRoot(view, one) || idsOf(replicated).includes(one.id));
  return moving.length > replicated.length ? moving : replicated;
}

/** For an instance on a shared pool: a service of its group that ran and is replicated, and so decides where it goes. */
export const replicatedPartnerOf = (view: View, instance: InstanceRecord): InstanceRecord | undefined =>
  groupOf(view, instance).find(
    (other) => other.id !== instance.id && isMeantToRun(other) && planReplication(view, other, isSharedPool).targets.length > 0,
  );

/** The instance whose `cluster.evacuate` keeps healing away from the group. A stopped one does not hold those that ran. */
export function stayingIn(group: FailoverGroup): InstanceRecord | undefined {
  const running = instancesOf(group).filter(isMeantToRun);
  return (running.length > 0 ? running : instancesOf(group)).find(staysWithMember);
}

/** What a failover of this instance does not bring to the other member. @param goes Whether an instance fails over. */
export function leftBehind(view: View, instance: InstanceRecord, goes: (id: number) => boolean): string[] {
  const paths = mountsOf(view, instance)
    .filter(({ disk, isWritable }) => isWritable && isHostDataDisk(disk) && !isFalse(disk['attached']) && !isTrue(disk['source.shared']))
    .map(({ device, disk }) => `The host path ${quote(disk['source'] ?? '')} of disk ${quote(device)} does not come along`);
  const others = groupOf(view, instance)
    .filter(({ id }) => !goes(id))
    .map((other) => `It goes without ${shownTo(instance, other)}, which stays on the lost member`);
  return [...paths, ...others];
}

/** What holds one instance of a group back, for the reader of a different one. */
export function wordedFor(reader: InstanceRecord, held: InstanceRecord, reason: string): string {
  if (reader.id === held.id) return reason;
  return `It fails over only together with ${shownTo(reader, held)}${held.project === reader.project ? `: ${reason}` : ', which cannot'}`;
}
