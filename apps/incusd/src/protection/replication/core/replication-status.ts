import { type CopyStatus, type InstanceCopy, type InstanceReplication, REPLICATION_MEMBERS } from '@incus/api/instances/replication.js';
import { replicationEntries, replicationIntervalMs } from '@incus/api/instances/replication-config.js';
import { findFailover } from '@incus/db/repositories/replication/failovers.repository.js';
import { findInstanceById, type InstanceRecord, listInstancesByIds } from '@incus/db/repositories/instances/instances.repository.js';
import { findLeaseMs } from '@incus/db/repositories/cluster/nodes-leases.repository.js';
import { findNodeById } from '@incus/db/repositories/cluster/nodes.repository.js';
import {
  borrowedVolumes,
  completeCopies,
  planReplication,
  replicatedIds,
  type ReplicationPlan,
  shownTo,
} from '@incus/db/repositories/replication/replication-plans.js';
import type { Store, View } from '@incus/db/store/store.js';
import { isSharedPool } from '@incus/drivers/storage/registry.js';
import { isFromFuture } from '@incus/base/clock.js';
import { clock } from '../../../core/clock.js';
import { SlicedRead } from '../../../core/sliced-read.js';
import { lostSeconds } from './failover-message.js';
import { staysWithMember } from '../../../instances/core/stays-with-member.js';

/** One update may fail or be slow. */
const overdueAfterMs = (intervalMs: number): number => 2 * intervalMs + 60_000;

export const isListed = ({ members, copies }: InstanceReplication): boolean => members !== '' || copies.length > 0;

/** @param nodeId Undefined: the replicated instances of all members. @param project Undefined: of all projects. */
export async function describeAll(store: Pick<Store, 'readNow'>, nodeId?: number, project?: string): Promise<InstanceReplication[]> {
  const read = new SlicedRead(store);
  const ids = read.now((view) => replicatedIds(view, nodeId, project));
  const all = await read.collect(ids, (view, slice) =>
    listInstancesByIds(view, slice)
      .sort((a, b) => a.id - b.id)
      .map((instance) => describeReplication(view, instance, clock.nowMs())),
  );
  return all.filter(isListed);
}

export function describeReplication(view: View, instance: InstanceRecord, nowMs: number): InstanceReplication {
  const plan = planReplication(view, instance, isSharedPool);
  const diverged = plan.replicas.filter(({ state }) => state === 'diverged').map(({ nodeId }) => nodeId);
  const members = new Set([...plan.targets.map(({ id }) => id), ...diverged]);
  const carriers = borrowedVolumes(plan)
    .flatMap(({ carrierId }) => findInstanceById(view, carrierId) ?? [])
    .map((carrier) => planReplication(view, carrier, isSharedPool));
  const failover = findFailover(view, instance.id);
  return {
    name: instance.name,
    project: instance.project,
    location: instance.location,
    members: instance.expandedConfig[REPLICATION_MEMBERS] ?? '',
    interval_seconds: replicationIntervalMs(instance.expandedConfig) / 1000,
    automatic_failover: plan.targets.length > 0 && findLeaseMs(view, instance.nodeId) !== undefined && !staysWithMember(instance),
    error: problemOf(plan),
    copies: [...members].map((id) => describeCopy(view, plan, carriers, id, nowMs)).sort((a, b) => (a.member < b.member ? -1 : 1)),
    last_failover:
      failover === undefined
        ? null
        : {
            ...{ at: failover.at, from: failover.from, to: failover.to, copy_taken_at: failover.takenAt },
            ...{ lost_seconds: lostSeconds(failover), dropped_snapshots: [...failover.dropped], snapshot: failover.snapshot },
            ...(failover.earlierImage !== undefined && { earlier_image: failover.earlierImage }),
          },
  };
}

function problemOf({ instance, volumes, targets, replicas, unknown }: ReplicationPlan): string {
  const promoting = replicas.find(({ state }) => state === 'promoting')?.error;
  if (promoting) return `The replica could not be made the instance: ${promoting}`;
  if (unknown !== undefined) return unknown;
  const isAlone = replicationEntries(instance.expandedConfig).length > 0 && volumes.length > 0 && targets.length === 0;
  return isAlone ? `${REPLICATION_MEMBERS} names no other server that the project may use` : '';
}

function carrierError(reader: InstanceRecord, { instance, targets, replicas }: ReplicationPlan, nodeId: number): string {
  const subject = `A volume is copied with ${shownTo(reader, instance)}`;
  if (!targets.some(({ id }) => id === nodeId)) return `${subject}, which has no replica there. Give both the same ${REPLICATION_MEMBERS}`;
  const error = replicas.find((one) => one.nodeId === nodeId)?.error;
  return error ? `${subject}, whose update has failed${instance.project === reader.project ? `: ${error}` : ''}` : '';
}

/** A copy is only as good as the worst of those that carry its volumes. */
function describeCopy(
  view: View,
  plan: ReplicationPlan,
  carriers: readonly ReplicationPlan[],
  nodeId: number,
  nowMs: number,
): InstanceCopy {
  const row = plan.replicas.find((one) => one.nodeId === nodeId);
  const times = [plan, ...carriers].flatMap((part) => completeCopies(part).find((one) => one.nodeId === nodeId)?.takenAt ?? []);
  const takenAt = times.length > carriers.length ? times.toSorted((a, b) => Date.parse(a) - Date.parse(b))[0] : undefined;
  const copy: InstanceCopy = {
    member: findNodeById(view, nodeId)?.name ?? '',
    status: row?.state === 'diverged' ? 'diverged' : 'pending',
    taken_at: takenAt ?? null,
    age_seconds: null,
    sent_bytes: row?.sentBytes ?? 0,
    duration_seconds: (row?.durationMs ?? 0) / 1000,
    error: [row?.error, ...carriers.map((carrier) => carrierError(plan.instance, carrier, nodeId))].find(Boolean) ?? '',
  };
  return copyAt(copy, replicationIntervalMs(plan.instance.expandedConfig), nowMs);
}

function copyAt(copy: InstanceCopy, intervalMs: number, nowMs: number): InstanceCopy {
  if (copy.taken_at === null) return copy;
  const takenMs = Date.parse(copy.taken_at);
  const ageMs = Math.max(0, nowMs - takenMs);
  const byAge: CopyStatus = isFromFuture(takenMs, nowMs) || ageMs > overdueAfterMs(intervalMs) ? 'overdue' : 'current';
  return { ...copy, status: copy.status === 'diverged' ? 'diverged' : byAge, age_seconds: Math.round(ageMs / 1000) };
}

/** What {@link describeReplication} would say about the same rows at a different time. */
export function replicationAt(replication: InstanceReplication, nowMs: number): InstanceReplication {
  return { ...replication, copies: replication.copies.map((copy) => copyAt(copy, replication.interval_seconds * 1000, nowMs)) };
}
