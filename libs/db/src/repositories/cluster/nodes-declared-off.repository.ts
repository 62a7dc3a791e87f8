/**
 * A member has a row from `incus cluster mark-off` until it returns. The operator has vouched that its host is off, which takes the
 * place of an expired lease. See docs/decisions/0094-cold-starts.md.
 */
import type { Tx, View } from '../../store/store.js';

export const isDeclaredOff = (view: View, nodeId: number): boolean =>
  view.get('SELECT 1 FROM nodes_declared_off WHERE node_id = ?', nodeId) !== undefined;

export function declareOff(tx: Tx, nodeId: number): void {
  if (!isDeclaredOff(tx, nodeId)) tx.run('INSERT INTO nodes_declared_off (node_id) VALUES (?)', nodeId);
}

export function clearDeclaredOff(tx: Tx, nodeId: number): void {
  if (isDeclaredOff(tx, nodeId)) tx.run('DELETE FROM nodes_declared_off WHERE node_id = ?', nodeId);
}
