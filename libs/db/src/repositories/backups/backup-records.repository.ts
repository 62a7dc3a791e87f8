/** The backups that this cluster has made and not removed. Only a verification reads them: the repository is the catalog. */
import type { Tx, View } from '../../store/store.js';
import { hasSeriesTable } from './backup-series.repository.js';

export interface BackupRecord {
  /** The first 8 digits of its ID. */
  readonly backup: string;
  /** For people, such as `default/web`. */
  readonly subject: string;
  readonly createdAt: string;
}

export const shortBackupId = (id: string): string => id.slice(0, 8);

export const listBackupRecords = (view: View, repositoryId: number): BackupRecord[] =>
  hasSeriesTable(view)
    ? view.all('SELECT backup, subject, created_at AS createdAt FROM backup_records WHERE repository_id = ? ORDER BY id', repositoryId)
    : [];

export function insertBackupRecord(tx: Tx, repositoryId: number, { backup, subject, createdAt }: BackupRecord): void {
  if (!hasSeriesTable(tx) || tx.get('SELECT 1 FROM backup_repositories WHERE id = ?', repositoryId) === undefined) return;
  deleteBackupRecords(tx, repositoryId, [backup]);
  const sql = 'INSERT INTO backup_records (id, repository_id, backup, subject, created_at) VALUES (?, ?, ?, ?, ?)';
  tx.run(sql, tx.nextId('backup_records'), repositoryId, shortBackupId(backup), subject, createdAt);
}

export function deleteBackupRecords(tx: Tx, repositoryId: number, ids: readonly string[]): void {
  if (!hasSeriesTable(tx)) return;
  for (const id of ids) tx.run('DELETE FROM backup_records WHERE repository_id = ? AND backup = ?', repositoryId, shortBackupId(id));
}
