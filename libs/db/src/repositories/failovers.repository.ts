/** The transactions that make a copy the instance. See `docs/decisions/0041-replication.md`. */
import { conflict } from '@incus/base/fault.js';
import type { Tx, View } from '../store/store.js';
import { deleteInstanceSnapshot, findInstanceSnapshot } from './instance-snapshots.repository.js';
import { setInstanceStateful } from './instances.repository.js';
import { type FenceRecord, findLeaseMs, takeInstance } from './nodes-leases.repository.js';
import { findNodeById } from './nodes.repository.js';
import { changeReplica, findReplica, hasReplicaTable, insertReplica, setReplicaOrigin } from './replicas.repository.js';
import { type CompleteCopy, completeCopies, copiedPart, type ReplicationPlan, volumeObstacle } from './replication-plans.js';
import { deleteVolumeSnapshot } from './storage-volume-snapshots.repository.js';

export interface FailoverRecord {
  readonly at: string;
  readonly from: string;
  readonly to: string;
  readonly takenAt: string;
  /** An upper limit. */
  readonly lostMs: number;
  readonly dropped: readonly string[];
  /** Empty until the lost member's data is saved. */
  readonly snapshot: string;
}

export interface Switch {
  /** Read in the same transaction. */
  readonly plan: ReplicationPlan;
  readonly toNodeId: number;
  readonly at: string;
  /** For the row of the former member, should it have none. */
  readonly key: string;
}

/**
 * Starts a failover: the instance of a fenced member, with its volumes, becomes that of a member with a copy.
 * @throws Fault `conflict` when the member has lifted the fence, or there is no such copy
 */
export async function failOver(tx: Tx, fence: FenceRecord, change: Switch): Promise<FailoverRecord> {
  takeInstance(tx, fence, change.plan.instance.id, change.toNodeId);
  const stoppedByMs = Date.parse(fence.fencedAt) + (findLeaseMs(tx, fence.nodeId) ?? 0);
  return takeCopy(tx, change, Math.min(stoppedByMs, Date.parse(change.at)));
}

/** For a member that the same transaction removes from the cluster. No fence is needed, because nothing starts the instance. */
export function inheritCopy(tx: Tx, change: Switch): Promise<FailoverRecord> {
  const { instance, volumes } = change.plan;
  tx.run('DELETE FROM instances_moves WHERE instance_id = ?', instance.id);
  tx.run('UPDATE instances SET node_id = ? WHERE id = ?', change.toNodeId, instance.id);
  tx.run('UPDATE storage_volumes SET node_id = ? WHERE id = ?', change.toNodeId, volumes[0]?.id ?? null);
  return takeCopy(tx, change, Date.parse(change.at));
}

/**
 * The part of a move that concerns the copy and the custom volumes. `commitMove` follows.
 * @param mark The state that was sent after the instance had stopped.
 * @throws Fault `conflict` when the copy is not exactly the instance
 */
export function handOverCopy(tx: Tx, change: Switch, mark: string): void {
  const copy = requireCopy(tx, change);
  if (copy.mark !== mark || missingSnapshots(change.plan, copy).length > 0) throw conflict('The instance was changed during its move');
  turnDirection(tx, change, copy, 'departed');
}

async function takeCopy(tx: Tx, change: Switch, stoppedByMs: number): Promise<FailoverRecord> {
  const { instance } = change.plan;
  const copy = requireCopy(tx, change);
  const missing = missingSnapshots(change.plan, copy);
  for (const { volume, id, name } of missing) {
    await deleteVolumeSnapshot(tx, id);
    const ofInstance = volume.type === 'custom' ? undefined : findInstanceSnapshot(tx, instance.id, name);
    if (ofInstance !== undefined) await deleteInstanceSnapshot(tx, ofInstance.id);
  }
  // A saved state may be newer than the disk of the copy.
  if (instance.stateful) await setInstanceStateful(tx, instance.id, false);
  turnDirection(tx, change, copy, 'diverged');
  const failover = {
    ...{ at: change.at, from: instance.location, to: findNodeById(tx, copy.nodeId)?.name ?? '', takenAt: copy.takenAt, snapshot: '' },
    lostMs: Math.max(0, stoppedByMs - Date.parse(copy.takenAt)),
    dropped: missing.map(({ volume, name }) => `${volume.name}/${name}`),
  };
  putFailover(tx, instance.id, failover);
  return failover;
}

function requireCopy(view: View, { plan, toNodeId }: Switch): CompleteCopy {
  const copy = completeCopies(plan).find(({ nodeId }) => nodeId === toNodeId);
  if (copy === undefined) throw conflict('The member has no complete copy of the instance');
  const obstacle = volumeObstacle(view, plan, toNodeId);
  if (obstacle !== undefined) throw conflict(obstacle);
  return copy;
}

const missingSnapshots = ({ volumes }: ReplicationPlan, copy: CompleteCopy) =>
  volumes.flatMap((volume) => {
    const copied = new Set(copy.volumes.find(({ id }) => id === volume.id)?.snapshots.map(({ id }) => id));
    return volume.snapshots.filter(({ id }) => !copied.has(id)).map((snapshot) => ({ ...snapshot, volume }));
  });

function turnDirection(tx: Tx, { plan, key, at: since }: Switch, copy: CompleteCopy, state: 'departed' | 'diverged'): void {
  const { id: instanceId, nodeId } = plan.instance;
  for (const { id } of plan.volumes.filter(({ type }) => type === 'custom'))
    tx.run('UPDATE storage_volumes SET node_id = ? WHERE id = ?', copy.nodeId, id);
  changeReplica(tx, copy, { state: 'promoting', since });
  if (findReplica(tx, instanceId, nodeId) === undefined) insertReplica(tx, { instanceId, nodeId, key, since });
  if (!plan.isListed) setReplicaOrigin(tx, instanceId, nodeId);
  const [former, takenAt] = [findReplica(tx, instanceId, nodeId), state === 'departed' ? copy.takenAt : undefined];
  const volumes = plan.volumes.map((volume) => ({ ...copiedPart(volume), settledMs: Date.parse(copy.takenAt) }));
  if (former !== undefined) changeReplica(tx, former, { state, since, takenAt, volumes, mark: copy.mark });
}

export function findFailover(view: View, instanceId: number): FailoverRecord | undefined {
  if (!hasReplicaTable(view)) return undefined;
  const row = view.get<Omit<FailoverRecord, 'dropped'> & { readonly dropped: string }>(
    `SELECT failed_over_at AS at, from_member AS "from", to_member AS "to", taken_at AS takenAt, lost_ms AS lostMs, dropped, snapshot
     FROM instances_failovers WHERE instance_id = ?`,
    instanceId,
  );
  return row === undefined ? undefined : { ...row, dropped: JSON.parse(row.dropped) as string[] };
}

export function putFailover(tx: Tx, instanceId: number, { at, from, to, takenAt, lostMs, dropped, snapshot }: FailoverRecord): void {
  tx.run('DELETE FROM instances_failovers WHERE instance_id = ?', instanceId);
  tx.run(
    `INSERT INTO instances_failovers (id, instance_id, failed_over_at, from_member, to_member, taken_at, lost_ms, dropped, snapshot)
     VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?)`,
    ...[tx.nextId('instances_failovers'), instanceId, at, from, to, takenAt, lostMs, JSON.stringify(dropped), snapshot],
  );
}
