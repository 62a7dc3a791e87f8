/** Why instances ended. See `docs/decisions/0146-every-end-has-a-reason.md`. */
import type { EndFacts } from '@incus/api/instances/instance-end.js';
import type { Tx, View } from '../../store/store.js';
import { AMONG_IDS } from '../core/id-lists.js';

export const ENDS_KEPT = 5;
/** For each project. */
export const DELETIONS_KEPT = 100;

export interface StoredEnds {
  /** Newest first. */
  readonly ends: readonly EndFacts[];
  /** Of the newest failure. */
  readonly output: string;
}

interface Row {
  readonly ends: string;
  readonly output: string;
}

const NONE: StoredEnds = { ends: [], output: '' };
const PROJECT_ID = '(SELECT id FROM projects WHERE name = ?)';

const parsed = ({ ends, output }: Row): StoredEnds => ({ ends: JSON.parse(ends) as EndFacts[], output });

export function findEnds(view: View, instanceId: number): StoredEnds {
  const row = view.get<Row>('SELECT ends, output FROM instances_ends WHERE instance_id = ?', instanceId);
  return row === undefined ? NONE : parsed(row);
}

/** By the ID of the instance. */
export function listLastEnds(view: View, ids: readonly number[]): Map<number, EndFacts> {
  const sql = `SELECT instance_id AS id, json_extract(ends, '$[0]') AS last FROM instances_ends WHERE instance_id ${AMONG_IDS}`;
  const rows = view.all<{ id: number; last: string }>(sql, JSON.stringify(ids));
  return new Map(rows.map(({ id, last }) => [id, JSON.parse(last) as EndFacts]));
}

export const findLastEnd = (view: View, instanceId: number): EndFacts | undefined => findEnds(view, instanceId).ends[0];

/** @param output Undefined keeps that of an earlier failure. */
export function addEnd(tx: Tx, instanceId: number, end: EndFacts, output: string | undefined): void {
  const before = findEnds(tx, instanceId);
  const ends = JSON.stringify([end, ...before.ends].slice(0, ENDS_KEPT));
  tx.run('DELETE FROM instances_ends WHERE instance_id = ?', instanceId);
  // With the ID of the instance, instances that end together do not compete for the next one.
  const values = [instanceId, instanceId, ends, output ?? before.output];
  tx.run('INSERT INTO instances_ends (id, instance_id, ends, output) VALUES (?, ?, ?, ?)', ...values);
}

export function findDeletion(view: View, project: string, name: string): StoredEnds | undefined {
  const sql = `SELECT ends, output FROM instances_deletions WHERE project_id = ${PROJECT_ID} AND name = ?`;
  const row = view.get<Row>(sql, project, name);
  return row && parsed(row);
}

/** Keeps the ends of an instance under its name. Call it before its row is deleted. */
export function addDeletion(tx: Tx, { id, project, name }: { id: number; project: string; name: string }, deletion: EndFacts): void {
  const before = findEnds(tx, id);
  const ends = JSON.stringify([deletion, ...before.ends].slice(0, ENDS_KEPT));
  // A client that deletes an instance expects its data to go too.
  const output = deletion.reason === 'requested' ? '' : before.output;
  tx.run(`DELETE FROM instances_deletions WHERE project_id = ${PROJECT_ID} AND name = ?`, project, name);
  tx.run(
    `DELETE FROM instances_deletions WHERE id IN
       (SELECT id FROM instances_deletions WHERE project_id = ${PROJECT_ID} ORDER BY id DESC LIMIT -1 OFFSET ?)`,
    project,
    DELETIONS_KEPT - 1,
  );
  const values = [tx.nextId('instances_deletions'), project, name, ends, output];
  tx.run(`INSERT INTO instances_deletions (id, project_id, name, ends, output) VALUES (?, ${PROJECT_ID}, ?, ?, ?)`, ...values);
}
