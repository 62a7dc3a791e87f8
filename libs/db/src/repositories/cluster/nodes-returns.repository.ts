/**
 * A member has a row from its return after fencing until its next restore. Incus leaves a healed member evacuated, so scripts restore
 * it. Here it is in service at once, and the row lets that restore succeed even if no instance is left to bring back.
 */
import type { Tx, View } from '../../store/store.js';
import { hasTable } from '../core/has-table.js';
import { findFence } from './nodes-leases.repository.js';

/** The table does not exist before the cluster has reached schema 25. */
const TABLE = 'nodes_returns';

export function recordReturn(tx: Tx, nodeId: number): void {
  if (!hasTable(tx, TABLE)) return;
  clearReturn(tx, nodeId);
  tx.run('INSERT INTO nodes_returns (node_id) VALUES (?)', nodeId);
}

export function clearReturn(tx: Tx, nodeId: number): void {
  if (hasTable(tx, TABLE)) tx.run('DELETE FROM nodes_returns WHERE node_id = ?', nodeId);
}

/** Whether the member may have been healed since its last restore. Without the table, that holds for every member. */
export function mayHaveBeenHealed(view: View, nodeId: number): boolean {
  if (!hasTable(view, TABLE) || findFence(view, nodeId) !== undefined) return true;
  return view.get('SELECT 1 FROM nodes_returns WHERE node_id = ?', nodeId) !== undefined;
}
