import type { Connection } from '../sqlite/connection.js';
import type { SourceDatabase } from './source-database.js';

export interface RunningInstance {
  readonly project: string;
  readonly name: string;
  /** 1: a stop would delete it, so it is persistent until it runs again. */
  readonly ephemeral?: number;
}

/** Instances that run on the source. */
export const ranBefore = (source: SourceDatabase, nodeId: number): RunningInstance[] =>
  source.all(
    `SELECT p.name AS project, i.name, i.ephemeral FROM instances i JOIN projects p ON p.id = i.project_id
     JOIN instances_config c ON c.instance_id = i.id AND c.key = 'volatile.last_state.power' AND c.value = 'RUNNING' WHERE i.node_id = ?`,
    nodeId,
  );

/** Makes our daemon start these instances. They were stopped before the source last wrote its database. */
export function markRunning(taken: Connection, ran: readonly RunningInstance[]): void {
  const id = '(SELECT i.id FROM instances i JOIN projects p ON p.id = i.project_id WHERE p.name = ? AND i.name = ?)';
  for (const { project, name } of ran) {
    taken.run(
      `UPDATE instances_config SET value = 'RUNNING' WHERE key = 'volatile.last_state.power' AND instance_id = ${id}`,
      project,
      name,
    );
    taken.run(`UPDATE instances SET ephemeral = 0 WHERE id = ${id}`, project, name);
  }
}
