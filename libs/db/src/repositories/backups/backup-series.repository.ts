/** The series of backups that each instance, custom volume and bucket continues. See docs/decisions/0062-series-and-sets.md. */
import type { Tx, View } from '../../store/store.js';
import { OWNERS } from './backup-jobs.repository.js';

export interface SeriesKey {
  readonly kind: 'instance' | 'volume' | 'bucket';
  readonly id: number;
}

export interface SeriesRecord {
  readonly name: string;
  /** The ID of the backup that the object was created from, until it is backed up itself. */
  readonly restoredFrom: string;
  /** Names the files that its last backup lacks. */
  readonly omission: string;
}

/** An instance, a custom volume or a bucket, with all that leads to its backups. */
export interface SeriesHolder extends SeriesKey {
  readonly project: string;
  /** Empty for an instance. */
  readonly pool: string;
  readonly name: string;
  readonly createdAt: string;
  /** Null until its first backup since release 0.3.0. */
  readonly series: string | null;
  /** The ID of its last backup in each repository. */
  readonly lastBackups: readonly string[];
}

const columnOf = ({ kind }: SeriesKey): string => OWNERS[kind].column;

/** Buckets record no time of creation. */
export const BUCKET_CREATED_AT = '1970-01-01T00:00:00Z';

export const findSeries = (view: View, key: SeriesKey): SeriesRecord | undefined =>
  view.get<SeriesRecord>(`SELECT name, restored_from AS restoredFrom, omission FROM backup_series WHERE ${columnOf(key)} = ?`, key.id);

/** Does nothing if the object is gone or has a series, or a different object has this one. */
export function takeSeries(tx: Tx, key: SeriesKey, name: string, restoredFrom = ''): void {
  if (findSeries(tx, key) !== undefined || tx.get('SELECT 1 FROM backup_series WHERE name = ?', name)) return;
  if (tx.get(`SELECT 1 FROM ${OWNERS[key.kind].table} WHERE id = ?`, key.id) === undefined) return;
  const sql = `INSERT INTO backup_series (id, ${columnOf(key)}, name, restored_from, omission) VALUES (?, ?, ?, ?, '')`;
  tx.run(sql, tx.nextId('backup_series'), key.id, name, restoredFrom);
}

export function noteBackupOfSeries(tx: Tx, key: SeriesKey, omission: string): void {
  tx.run(`UPDATE backup_series SET restored_from = '', omission = ? WHERE ${columnOf(key)} = ?`, omission, key.id);
}

export const listSeriesHolders = (view: View): SeriesHolder[] =>
  (['bucket', 'instance', 'volume'] as const).flatMap((kind) => seriesHoldersOf(view, kind));

/** By ID. @param ids Undefined: all of that kind. */
export function seriesHoldersOf(view: View, kind: SeriesKey['kind'], ids?: readonly number[]): SeriesHolder[] {
  if (ids?.length === 0) return [];
  const { table, column } = OWNERS[kind];
  const createdAt = kind === 'bucket' ? `'${BUCKET_CREATED_AT}'` : 'o.creation_date';
  const pool = kind === 'instance' ? "''" : '(SELECT name FROM storage_pools WHERE id = o.storage_pool_id)';
  const series = `(SELECT name FROM backup_series WHERE ${column} = o.id)`;
  const jobs = `SELECT backup FROM backup_jobs WHERE ${column} = o.id AND kind = '${kind}' AND backup <> '' ORDER BY id`;
  const lastBackups = `(SELECT json_group_array(backup) FROM (${jobs}))`;
  const isCustom = kind === 'volume' ? 'o.type = 2' : '1';
  const isWanted = ids === undefined ? '1' : 'o.id IN (SELECT value FROM json_each(?))';
  const rows = view.all<Omit<SeriesHolder, 'lastBackups'> & { readonly lastBackups: string }>(
    `SELECT '${kind}' AS kind, o.id, p.name AS project, o.name, ${createdAt} AS createdAt, ${pool} AS pool, ${series} AS series,
       ${lastBackups} AS lastBackups
     FROM ${table} o CROSS JOIN projects p ON p.id = o.project_id WHERE ${isCustom} AND ${isWanted} ORDER BY o.id`,
    ...(ids === undefined ? [] : [JSON.stringify(ids)]),
  );
  return rows.map((row) => ({ ...row, lastBackups: JSON.parse(row.lastBackups) as string[] }));
}
