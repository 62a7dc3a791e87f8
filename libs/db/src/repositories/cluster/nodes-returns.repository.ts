/**
 * A member has a row from its return after fencing until its next restore. Incus leaves a healed member evacuated, so scripts restore
 * it. Here it is in service at once, and the row lets that restore succeed even if no instance is left to bring back.
 */
import type { Tx, View } from '../../store/store.js';
import { findFence } from './nodes-leases.repository.js';

export function recordReturn(tx: Tx, nodeId: number): void {
  clearReturn(tx, nodeId);
  tx.run('INSERT INTO nodes_returns (node_id) VALUES (?)', nodeId);
}

export function clearReturn(tx: Tx, nodeId: number): void {
  tx.run('DELETE FROM nodes_returns WHERE node_id = ?', nodeId);
}

/** Whether the member may have been healed since its last restore. */
export function mayHaveBeenHealed(view: View, nodeId: number): boolean {
  if (findFence(view, nodeId) !== undefined) return true;
  return view.get('SELECT 1 FROM nodes_returns WHERE node_id = ?', nodeId) !== undefined;
}
