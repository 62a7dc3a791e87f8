import { conflict } from '@incus/base/fault.js';
import type { Tx, View } from '../../store/store.js';
import { isExempt } from './lease-exemptions.repository.js';
import { refuseWitness } from './witnesses.js';
import { markDisksOfMoved } from '../storage/volume-users.js';
import { clearDeclaredOff } from './nodes-declared-off.repository.js';

/**
 * Instances on pools that members share, and those with copies, may be started by another member when theirs is lost, and never run
 * twice meanwhile. Three rows see to that:
 *
 * 1. A member that has a *lease* runs such instances only for so long after it last knew the state of the cluster. One
 *    without has promised nothing, and nobody takes anything from it unless the operator declares it off.
 * 2. A *fence* says that others are about to take instances from a member. Whoever reads this database after that knows
 *    it, so a member that cannot have read it for longer than its lease runs none any more.
 * 3. Taking an instance needs the fence. The member itself lifts it when it is back: what is its own then stays its own.
 * 4. A fence is *tentative* until something is taken. So long the leader may withdraw it, for a member whose daemon is away.
 * 5. A member may fence itself. What it has ended and keeps from starting can be taken at once, and leaves the fence tentative.
 */
export interface LeaseRecord {
  readonly nodeId: number;
  readonly leaseMs: number;
}

export interface FenceRecord {
  readonly nodeId: number;
  /** Of this fence: nobody lifts or uses a later one by mistake. */
  readonly token: string;
  readonly fencedAt: string;
}

export const EXEMPT = 'Its member does not stop it when it loses the cluster, because no other member could start it at that time';

interface FenceRow {
  readonly node_id: number;
  readonly token: string;
  readonly fenced_at: string;
}

export const findLeaseMs = (view: View, nodeId: number): number | undefined =>
  view.get<{ lease_ms: number }>('SELECT lease_ms FROM nodes_leases WHERE node_id = ?', nodeId)?.lease_ms;

/** @param leaseMs Undefined: the member promises nothing any more. @throws Fault `conflict` while others go by the former one. */
export function putLease(tx: Tx, nodeId: number, leaseMs: number | undefined): void {
  if (findFence(tx, nodeId) !== undefined) throw conflict('The member is fenced');
  tx.run('DELETE FROM nodes_leases WHERE node_id = ?', nodeId);
  if (leaseMs !== undefined) tx.run('INSERT INTO nodes_leases (node_id, lease_ms) VALUES (?, ?)', nodeId, leaseMs);
}

export const hasLeases = (view: View): boolean => view.get('SELECT 1 FROM nodes_leases') !== undefined;

export function findFence(view: View, nodeId: number): FenceRecord | undefined {
  const row = view.get<FenceRow>('SELECT node_id, token, fenced_at FROM nodes_fences WHERE node_id = ?', nodeId);
  return row === undefined ? undefined : { nodeId: row.node_id, token: row.token, fencedAt: row.fenced_at };
}

export const putFence = (tx: Tx, { nodeId, token, fencedAt }: FenceRecord): void =>
  void tx.run('INSERT INTO nodes_fences (node_id, token, fenced_at) VALUES (?, ?, ?)', nodeId, token, fencedAt);

/** It also ends `incus cluster mark-off`. */
export function liftFence(tx: Tx, nodeId: number, token: string): void {
  tx.run('DELETE FROM nodes_fences WHERE node_id = ? AND token = ?', nodeId, token);
  if (findFence(tx, nodeId) === undefined) clearDeclaredOff(tx, nodeId);
}

export function putTentativeFence(tx: Tx, fence: FenceRecord): void {
  putFence(tx, fence);
  markTentative(tx, fence);
}

/** Only for a fence under which no guest was taken that could still run. */
export function markTentative(tx: Tx, fence: FenceRecord): void {
  tx.run('DELETE FROM nodes_tentative_fences WHERE node_id = ?', fence.nodeId);
  tx.run('INSERT INTO nodes_tentative_fences (node_id, token) VALUES (?, ?)', fence.nodeId, fence.token);
}

export const isTentative = (view: View, nodeId: number): boolean =>
  view.get('SELECT 1 FROM nodes_tentative_fences JOIN nodes_fences USING (node_id, token) WHERE node_id = ?', nodeId) !== undefined;

/** Under a tentative fence, the member's guests may simply run on. */
export const hasFinalFence = (view: View, nodeId: number): boolean => findFence(view, nodeId) !== undefined && !isTentative(view, nodeId);

/** From now on only the member itself lifts its fence. */
export function finalizeFence(tx: Tx, nodeId: number): void {
  tx.run('DELETE FROM nodes_tentative_fences WHERE node_id = ?', nodeId);
}

/** Does nothing unless the fence is tentative. */
export function withdrawFence(tx: Tx, nodeId: number): void {
  if (isTentative(tx, nodeId)) tx.run('DELETE FROM nodes_fences WHERE node_id = ?', nodeId);
}

/**
 * An instance and its volume become another member's, without anything being copied.
 * @throws Fault `conflict` when its member has lifted the fence, or the instance is not on it any more.
 */
export function takeInstance(tx: Tx, fence: Pick<FenceRecord, 'nodeId' | 'token'>, instanceId: number, toNodeId: number): void {
  if (findFence(tx, fence.nodeId)?.token !== fence.token) throw conflict('The member is back');
  if (isExempt(tx, instanceId, fence.nodeId)) throw conflict(EXEMPT);
  finalizeFence(tx, fence.nodeId);
  giveInstance(tx, fence.nodeId, instanceId, toNodeId);
}

/** As {@link takeInstance}, by its own member, in a pool that fences. */
export function giveInstance(tx: Tx, fromNodeId: number, instanceId: number, toNodeId: number): void {
  const volume = tx.get<{ id: number; project: string }>(
    `SELECT v.id, (SELECT name FROM projects WHERE id = i.project_id) AS project
     FROM storage_volumes v JOIN instances i ON i.project_id = v.project_id AND i.name = v.name AND i.node_id = v.node_id
     WHERE i.id = ? AND i.node_id = ? AND v.type IN (0, 3)`,
    instanceId,
    fromNodeId,
  );
  if (volume === undefined) throw conflict('The instance is on another member');
  refuseWitness(tx, toNodeId, 'instances');
  tx.run('DELETE FROM instances_moves WHERE instance_id = ?', instanceId);
  markDisksOfMoved(tx, instanceId, { project: volume.project, nodeId: fromNodeId }, { project: volume.project, nodeId: toNodeId });
  tx.run('UPDATE instances SET node_id = ? WHERE id = ?', toNodeId, instanceId);
  tx.run('UPDATE storage_volumes SET node_id = ? WHERE id = ?', toNodeId, volume.id);
}
