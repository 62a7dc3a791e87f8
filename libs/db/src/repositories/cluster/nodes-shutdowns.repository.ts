/**
 * A member has a row from the beginning of an orderly shutdown of its host until its next start. It lists the marks of the *final*
 * copies: those that were updated after their instance had stopped. See docs/decisions/0061-orderly-shutdowns.md.
 */
import type { Tx, View } from '../../store/store.js';

export const nodesInShutdown = (view: View): number[] =>
  view.all<{ id: number }>('SELECT node_id AS id FROM nodes_shutdowns ORDER BY node_id').map(({ id }) => id);

/** @returns Undefined unless the member was shut down in good order. */
export function findFinalMarks(view: View, nodeId: number): readonly string[] | undefined {
  const sql = 'SELECT final_marks AS marks FROM nodes_shutdowns WHERE node_id = ?';
  const row = view.get<{ marks: string }>(sql, nodeId);
  return row === undefined ? undefined : (JSON.parse(row.marks) as string[]);
}

export function beginShutdown(tx: Tx, nodeId: number): void {
  endShutdown(tx, nodeId);
  tx.run("INSERT INTO nodes_shutdowns (node_id, final_marks) VALUES (?, '[]')", nodeId);
}

export const addFinalMark = (tx: Tx, nodeId: number, mark: string): void =>
  void tx.run("UPDATE nodes_shutdowns SET final_marks = json_insert(final_marks, '$[#]', ?) || '' WHERE node_id = ?", mark, nodeId);

export const endShutdown = (tx: Tx, nodeId: number): void => void tx.run('DELETE FROM nodes_shutdowns WHERE node_id = ?', nodeId);
