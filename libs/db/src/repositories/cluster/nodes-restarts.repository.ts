/** A member has a row from an orderly stop of its daemon, which leaves its guests running, until the next start. */
import type { Tx, View } from '../../store/store.js';

export const nodesInRestart = (view: View): number[] =>
  view.all<{ id: number }>('SELECT node_id AS id FROM nodes_restarts ORDER BY node_id').map(({ id }) => id);

export function beginRestart(tx: Tx, nodeId: number): void {
  endRestart(tx, nodeId);
  tx.run('INSERT INTO nodes_restarts (node_id) VALUES (?)', nodeId);
}

export const endRestart = (tx: Tx, nodeId: number): void => void tx.run('DELETE FROM nodes_restarts WHERE node_id = ?', nodeId);
