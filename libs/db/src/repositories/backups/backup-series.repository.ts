/** The series of backups that each instance, custom volume and bucket continues. See docs/decisions/0062-series-and-sets.md. */
import type { Tx, View } from '../../store/store.js';
import { hasSeriesTable, listBackupJobs, OWNERS } from './backup-jobs.repository.js';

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

export { hasSeriesTable };

/** Buckets record no time of creation. */
export const BUCKET_CREATED_AT = '1970-01-01T00:00:00Z';

export const findSeries = (view: View, key: SeriesKey): SeriesRecord | undefined =>
  hasSeriesTable(view)
    ? view.get<SeriesRecord>(`SELECT name, restored_from AS restoredFrom, omission FROM backup_series WHERE ${columnOf(key)} = ?`, key.id)
    : undefined;

/** Does nothing if the object is gone or has a series, or a different object has this one. */
export function takeSeries(tx: Tx, key: SeriesKey, name: string, restoredFrom = ''): void {
  if (!hasSeriesTable(tx) || findSeries(tx, key) !== undefined || tx.get('SELECT 1 FROM backup_series WHERE name = ?', name)) return;
  if (tx.get(`SELECT 1 FROM ${OWNERS[key.kind].table} WHERE id = ?`, key.id) === undefined) return;
  const sql = `INSERT INTO backup_series (id, ${columnOf(key)}, name, restored_from, omission) VALUES (?, ?, ?, ?, '')`;
  tx.run(sql, tx.nextId('backup_series'), key.id, name, restoredFrom);
}

export function noteBackupOfSeries(tx: Tx, key: SeriesKey, omission: string): void {
  if (hasSeriesTable(tx)) tx.run(`UPDATE backup_series SET restored_from = '', omission = ? WHERE ${columnOf(key)} = ?`, omission, key.id);
}

export function listSeriesHolders(view: View): SeriesHolder[] {
  const series = (column: string): string => (hasSeriesTable(view) ? `(SELECT name FROM backup_series WHERE ${column} = o.id)` : 'NULL');
  const common = 'o.id, p.name AS project, o.name, o.creation_date AS createdAt';
  const buckets = `UNION ALL SELECT 'bucket', o.id, p.name, o.name, '${BUCKET_CREATED_AT}', s.name, ${series('storage_bucket_id')}
    FROM storage_buckets o JOIN projects p ON p.id = o.project_id JOIN storage_pools s ON s.id = o.storage_pool_id`;
  const lastBackups = new Map<string, string[]>();
  for (const { kind, objectId, backup } of listBackupJobs(view))
    if (backup) lastBackups.set(`${kind}/${objectId}`, [...(lastBackups.get(`${kind}/${objectId}`) ?? []), backup]);
  return view
    .all<Omit<SeriesHolder, 'lastBackups'>>(
      `SELECT 'instance' AS kind, ${common}, '' AS pool, ${series('instance_id')} AS series
         FROM instances o JOIN projects p ON p.id = o.project_id
       UNION ALL SELECT 'volume', ${common}, s.name, ${series('storage_volume_id')}
         FROM storage_volumes o JOIN projects p ON p.id = o.project_id JOIN storage_pools s ON s.id = o.storage_pool_id WHERE o.type = 2
       ${hasSeriesTable(view) ? buckets : ''} ORDER BY 1, 2`,
    )
    .map((row) => ({ ...row, lastBackups: lastBackups.get(`${row.kind}/${row.id}`) ?? [] }));
}
