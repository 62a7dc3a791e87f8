/** An exempt instance runs on when the lease of its member expires, so nobody may take it. Only that member changes the row. */
import type { Tx, View } from '../../store/store.js';

export const exemptInstances = (view: View, nodeId: number): number[] =>
  view.all<{ id: number }>('SELECT instance_id AS id FROM lease_exemptions WHERE node_id = ? ORDER BY 1', nodeId).map(({ id }) => id);

export const isExempt = (view: View, instanceId: number, nodeId: number): boolean =>
  view.get('SELECT 1 FROM lease_exemptions WHERE instance_id = ? AND node_id = ?', instanceId, nodeId) !== undefined;

/** @returns False if the instance is not on the member. */
export function insertExemption(tx: Tx, instanceId: number, nodeId: number): boolean {
  if (tx.get('SELECT 1 FROM instances WHERE id = ? AND node_id = ?', instanceId, nodeId) === undefined) return false;
  if (!isExempt(tx, instanceId, nodeId)) tx.run('INSERT INTO lease_exemptions (instance_id, node_id) VALUES (?, ?)', instanceId, nodeId);
  return true;
}

export const deleteExemption = (tx: Tx, instanceId: number, nodeId: number): void =>
  void tx.run('DELETE FROM lease_exemptions WHERE instance_id = ? AND node_id = ?', instanceId, nodeId);
