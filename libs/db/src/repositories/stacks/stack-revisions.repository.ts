import type { JobPath, StackRevision, StackSource } from '@incus/api/server/stack-source.js';
import type { Tx, View } from '../../store/store.js';
import { findStackById } from './stacks.repository.js';

/** Of one stack. The newest revision, and those that a rollback needs, stay beyond that. */
const HISTORY = { revisions: 10, bytes: 1024 * 1024 };

type Row = Omit<StackRevision, 'has_source'> & { bytes: number };

function rowsOf(view: View, setId: number): Row[] {
  return view.all<Row>(
    `SELECT revision, created_at, author, restores, ifnull(octet_length(source), 0) AS bytes
    FROM stack_revisions WHERE set_id = ? ORDER BY revision DESC`,
    setId,
  );
}

/** The newest first. */
export const listStackRevisions = (view: View, setId: number): StackRevision[] =>
  rowsOf(view, setId).map(({ bytes, ...row }) => ({ ...row, has_source: bytes > 0 }));

/** 0 if it has none. */
export const latestRevisionOf = (view: View, setId: number): number => rowsOf(view, setId)[0]?.revision ?? 0;

export function findStackSource(view: View, setId: number, revision: number): StackSource | null {
  const row = view.get<{ source: string | null }>('SELECT source FROM stack_revisions WHERE set_id = ? AND revision = ?', setId, revision);
  return JSON.parse(row?.source ?? 'null') as StackSource | null;
}

/** Those of the newest revision. */
export function jobPathsOf(view: View, project: string, set: string): JobPath[] {
  const sql = `SELECT r.source -> '$.job_paths' AS paths FROM stack_revisions r JOIN applied_sets s ON s.id = r.set_id
    JOIN projects p ON p.id = s.project_id WHERE p.name = ? AND s.name = ? ORDER BY r.revision DESC LIMIT 1`;
  return JSON.parse(view.get<{ paths: string | null }>(sql, project, set)?.paths ?? '[]') as JobPath[];
}

export interface NewRevision extends Pick<StackRevision, 'created_at' | 'author' | 'restores'> {
  /** Null: the stack was changed from files that the server did not get. */
  readonly source: StackSource | null;
}

/** Does nothing if the newest revision has the same source. */
export function addStackRevision(tx: Tx, setId: number, { source, created_at, author, restores }: NewRevision): void {
  const set = findStackById(tx, setId);
  if (set === undefined) return;
  const latest = latestRevisionOf(tx, setId);
  const text = JSON.stringify(source);
  if (text === JSON.stringify(findStackSource(tx, setId, latest))) return;
  const sql = 'INSERT INTO stack_revisions (set_id, revision, created_at, author, restores, source) VALUES (?, ?, ?, ?, ?, ?)';
  tx.run(sql, setId, latest + 1, created_at, author, restores, source === null ? null : text);
  pruneHistory(tx, setId, [latest + 1, set.checkpoints.open?.revision, set.checkpoints.last?.revision]);
}

function pruneHistory(tx: Tx, setId: number, needed: readonly (number | undefined)[]): void {
  let total = 0;
  for (const [index, { revision, bytes }] of rowsOf(tx, setId).entries()) {
    total += bytes;
    if ((index >= HISTORY.revisions || total > HISTORY.bytes) && !needed.includes(revision))
      tx.run('DELETE FROM stack_revisions WHERE set_id = ? AND revision = ?', setId, revision);
  }
}

/** Each as `PROJECT/SET`. */
export function listStacksWithFiles(view: View): string[] {
  const sql = `SELECT p.name || '/' || s.name AS name FROM applied_sets s JOIN projects p ON p.id = s.project_id
    WHERE EXISTS (SELECT 1 FROM stack_revisions WHERE set_id = s.id AND source IS NOT NULL) ORDER BY s.id`;
  return view.all<{ name: string }>(sql).map(({ name }) => name);
}

export const hasStackFiles = (view: View, setId: number): boolean => rowsOf(view, setId).some(({ bytes }) => bytes > 0);

/** The revisions stay, because checkpoints name them. */
export function deleteStackFiles(tx: Tx, setId: number): void {
  tx.run('UPDATE stack_revisions SET source = NULL WHERE set_id = ?', setId);
}
