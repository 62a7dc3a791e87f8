/** The backups that this cluster has made and not removed. They are no catalog: the repository is. */
import type { ConfigMap } from '@incus/api/values/config-map.js';
import type { Tx, View } from '../../store/store.js';
import { findSeries, type SeriesKey } from './backup-series.repository.js';

export interface BackupRecord {
  /** The first 8 digits of its ID. */
  readonly backup: string;
  /** For people, such as `default/web`. */
  readonly subject: string;
  readonly createdAt: string;
}

export const shortBackupId = (id: string): string => id.slice(0, 8);

export const listBackupRecords = (view: View, repositoryId: number): BackupRecord[] =>
  view.all('SELECT backup, subject, created_at AS createdAt FROM backup_records WHERE repository_id = ? ORDER BY id', repositoryId);

export function insertBackupRecord(tx: Tx, repositoryId: number, series: string, { backup, subject, createdAt }: BackupRecord): void {
  if (tx.get('SELECT 1 FROM backup_repositories WHERE id = ?', repositoryId) === undefined) return;
  deleteBackupRecords(tx, repositoryId, [backup]);
  const sql = 'INSERT INTO backup_records (id, repository_id, backup, subject, created_at, series) VALUES (?, ?, ?, ?, ?, ?)';
  tx.run(sql, tx.nextId('backup_records'), repositoryId, shortBackupId(backup), subject, createdAt, series);
}

export function deleteBackupRecords(tx: Tx, repositoryId: number, ids: readonly string[]): void {
  for (const id of ids) tx.run('DELETE FROM backup_records WHERE repository_id = ? AND backup = ?', repositoryId, shortBackupId(id));
}

/** Call it before the object is deleted. Its `backups.keep` may have been raised since its last backup, and a restore must know that. */
export function recordFinalKeep(tx: Tx, key: SeriesKey, readConfig: () => ConfigMap | undefined): void {
  const series = findSeries(tx, key)?.name;
  if (series !== undefined)
    tx.run('UPDATE backup_records SET final_keep = ? WHERE series = ?', readConfig()?.['backups.keep'] ?? '', series);
}

/** The `backups.keep` with which the object of a series was deleted. Undefined: unknown. */
export function finalKeepOf(view: View, series: string): string | undefined {
  const sql = 'SELECT final_keep AS keep FROM backup_records WHERE series = ? ORDER BY id DESC LIMIT 1';
  return view.get<{ keep: string | null }>(sql, series)?.keep ?? undefined;
}
