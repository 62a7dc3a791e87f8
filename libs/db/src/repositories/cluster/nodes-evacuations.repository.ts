import type { Tx, View } from '../../store/store.js';

export type EvacuationKind = 'evacuate' | 'restore';

/** What is being done to a member as a whole. It is there until that has ended, whoever carries it out. */
export interface EvacuationRecord {
  readonly nodeId: number;
  readonly kind: EvacuationKind;
  /** As it was asked for; empty: as each instance has it. */
  readonly mode: string;
  readonly startedAt: string;
}

interface Row {
  readonly node_id: number;
  readonly kind: EvacuationKind;
  readonly mode: string;
  readonly started_at: string;
}

export function findEvacuation(view: View, nodeId: number): EvacuationRecord | undefined {
  const row = view.get<Row>('SELECT node_id, kind, mode, started_at FROM nodes_evacuations WHERE node_id = ?', nodeId);
  return row === undefined ? undefined : { nodeId: row.node_id, kind: row.kind, mode: row.mode, startedAt: row.started_at };
}

/** What was recorded before is over. */
export function recordEvacuation(tx: Tx, { nodeId, kind, mode, startedAt }: EvacuationRecord): void {
  clearEvacuation(tx, nodeId);
  tx.run('INSERT INTO nodes_evacuations (node_id, kind, mode, started_at) VALUES (?, ?, ?, ?)', nodeId, kind, mode, startedAt);
}

export const clearEvacuation = (tx: Tx, nodeId: number): void => void tx.run('DELETE FROM nodes_evacuations WHERE node_id = ?', nodeId);
