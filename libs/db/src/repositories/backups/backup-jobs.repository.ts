import type { Tx, View } from '../../store/store.js';
import { hasBackupTables } from './backup-repositories.repository.js';

/** `instance` and `volume` back up an object, and `drill` tests the backup of an instance; the others belong to the repository. */
export type BackupJobKind = 'instance' | 'volume' | 'drill' | 'server' | 'prune' | 'verify';

export interface BackupJobKey {
  readonly repositoryId: number;
  readonly kind: BackupJobKind;
  /** Of the instance or custom volume; otherwise 0. */
  readonly objectId: number;
}

/** Times are ISO texts. */
export interface BackupJobState {
  /** Scheduled times up to this one need no further run. */
  readonly coveredUntil: string;
  /** The member that has claimed the job, since `startedAt`. */
  readonly runnerId: number | null;
  readonly startedAt: string | null;
  readonly succeededAt: string | null;
  readonly failedAt: string | null;
  /** Of the last attempt. */
  readonly error: string;
  /** The ID of the last backup, which the next one builds on. */
  readonly backup?: string;
}

export type BackupJobRecord = BackupJobKey & BackupJobState;

const SELECT = `SELECT repository_id AS repositoryId, kind, COALESCE(instance_id, storage_volume_id, 0) AS objectId,
  covered_until AS coveredUntil, runner_id AS runnerId, started_at AS startedAt, succeeded_at AS succeededAt, failed_at AS failedAt, error,
  backup FROM backup_jobs`;
const OF_KEY = 'repository_id = ? AND kind = ? AND instance_id IS ? AND storage_volume_id IS ?';

const valuesOf = ({ repositoryId, kind, objectId }: BackupJobKey) =>
  [repositoryId, kind, kind === 'instance' || kind === 'drill' ? objectId : null, kind === 'volume' ? objectId : null] as const;

export const listBackupJobs = (view: View): BackupJobRecord[] =>
  hasBackupTables(view) ? view.all<BackupJobRecord>(`${SELECT} ORDER BY id`) : [];

export const findBackupJob = (view: View, key: BackupJobKey): BackupJobRecord | undefined =>
  view.get<BackupJobRecord>(`${SELECT} WHERE ${OF_KEY}`, ...valuesOf(key));

/** Adds the job unless it exists, or its repository or object is gone. */
export function ensureBackupJob(tx: Tx, key: BackupJobKey, now: string): BackupJobRecord | undefined {
  const table = { instance: 'instances', drill: 'instances', volume: 'storage_volumes' }[key.kind as string];
  const exists = (from: string, id: number): boolean => tx.get(`SELECT 1 FROM ${from} WHERE id = ?`, id) !== undefined;
  if (!exists('backup_repositories', key.repositoryId) || (table !== undefined && !exists(table, key.objectId))) return undefined;
  if (findBackupJob(tx, key) === undefined)
    tx.run(
      "INSERT INTO backup_jobs (id, repository_id, kind, instance_id, storage_volume_id, covered_until, error) VALUES (?, ?, ?, ?, ?, ?, '')",
      ...[tx.nextId('backup_jobs'), ...valuesOf(key), now],
    );
  return findBackupJob(tx, key);
}

export function updateBackupJob(tx: Tx, job: BackupJobRecord): void {
  tx.run(
    `UPDATE backup_jobs SET covered_until = ?, runner_id = ?, started_at = ?, succeeded_at = ?, failed_at = ?, error = ?, backup = ?
      WHERE ${OF_KEY}`,
    ...[job.coveredUntil, job.runnerId, job.startedAt, job.succeededAt, job.failedAt, job.error, job.backup ?? '', ...valuesOf(job)],
  );
}

const KEYS = "key IN ('backups.repository', 'backups.schedule', 'backups.drill.schedule') AND value <> ''";

/** The instances and custom volumes that have a job, or may have a key for backups. */
export function backedUpIds(view: View): { readonly instances: number[]; readonly volumes: number[] } {
  const jobs = (column: string): string =>
    hasBackupTables(view) ? `UNION SELECT ${column} FROM backup_jobs WHERE ${column} IS NOT NULL` : '';
  const ids = (sql: string): number[] => view.all<{ id: number }>(`${sql} ORDER BY 1`).map(({ id }) => id);
  return {
    instances: ids(`SELECT instance_id AS id FROM instances_config WHERE ${KEYS} UNION SELECT instance_id FROM instances_profiles
      WHERE profile_id IN (SELECT profile_id FROM profiles_config WHERE ${KEYS}) ${jobs('instance_id')}`),
    volumes: ids(`SELECT DISTINCT storage_volume_id AS id FROM storage_volumes_config WHERE ${KEYS} ${jobs('storage_volume_id')}`),
  };
}
