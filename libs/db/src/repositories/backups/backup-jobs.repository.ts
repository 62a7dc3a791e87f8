import { selectServicesWith } from '../stacks/stack-policy.repository.js';
import type { Tx, View } from '../../store/store.js';
import { IS_SHARED } from '../storage/storage-volume-rows.js';

/** `instance`, `volume` and `bucket` back up an object, and `drill` tests the backup of an instance; the others belong to the repository. */
export type BackupJobKind = 'instance' | 'volume' | 'bucket' | 'drill' | 'server' | 'prune' | 'verify';

export interface BackupJobKey {
  readonly repositoryId: number;
  readonly kind: BackupJobKind;
  /** Of the instance, custom volume or bucket; otherwise 0. */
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

const OF_INSTANCE = { table: 'instances', column: 'instance_id' };

/** Where the objects of jobs and series are, and the column that refers to one. */
export const OWNERS = {
  instance: OF_INSTANCE,
  drill: OF_INSTANCE,
  volume: { table: 'storage_volumes', column: 'storage_volume_id' },
  bucket: { table: 'storage_buckets', column: 'storage_bucket_id' },
} as const;

const ownerOf = ({ kind }: BackupJobKey): typeof OF_INSTANCE | undefined =>
  (OWNERS as Partial<Record<BackupJobKind, typeof OF_INSTANCE>>)[kind];

const SELECT = `SELECT repository_id AS repositoryId, kind,
  COALESCE(instance_id, storage_volume_id, storage_bucket_id, 0) AS objectId,
  covered_until AS coveredUntil, runner_id AS runnerId, started_at AS startedAt, succeeded_at AS succeededAt, failed_at AS failedAt, error,
  backup FROM backup_jobs`;

/** A job of the repository itself has no instance. */
const columnOf = (key: BackupJobKey): string => (ownerOf(key) ?? OF_INSTANCE).column;
/** The plus keeps SQLite from the index of the repository, which has all its jobs. */
const ofKey = (key: BackupJobKey): string => `+repository_id = ? AND kind = ? AND ${columnOf(key)} IS ?`;
const valuesOf = (key: BackupJobKey) => [key.repositoryId, key.kind, ownerOf(key) === undefined ? null : key.objectId] as const;

export const listBackupJobs = (view: View): BackupJobRecord[] => view.all<BackupJobRecord>(`${SELECT} ORDER BY id`);

/** For each repository, the ID of its latest backup of the control plane. */
export function latestServerBackups(view: View): string[] {
  const jobs = view.all<BackupJobRecord>(`${SELECT} WHERE instance_id IS NULL AND kind = 'server' ORDER BY +id`);
  return jobs.map(({ backup }) => backup ?? '');
}

export const hasBeenBackedUp = (view: View, kind: 'instance' | 'volume', id: number): boolean =>
  view.get(`SELECT 1 FROM backup_jobs WHERE ${OWNERS[kind].column} = ? AND kind = ? AND succeeded_at IS NOT NULL`, id, kind) !== undefined;

export const hasBackupJob = (view: View, instanceId: number): boolean =>
  view.get('SELECT 1 FROM backup_jobs WHERE instance_id = ?', instanceId) !== undefined;

export const listJobsOfInstance = (view: View, instanceId: number): BackupJobRecord[] =>
  view.all<BackupJobRecord>(`${SELECT} WHERE instance_id = ? ORDER BY id`, instanceId);

export const listJobsOfRunner = (view: View, nodeId: number): BackupJobRecord[] =>
  view.all<BackupJobRecord>(`${SELECT} WHERE runner_id = ? ORDER BY id`, nodeId);

export const findBackupJob = (view: View, key: BackupJobKey): BackupJobRecord | undefined =>
  view.get<BackupJobRecord>(`${SELECT} WHERE ${ofKey(key)}`, ...valuesOf(key));

/** Adds the job unless it exists, or its repository or object is gone. */
export function ensureBackupJob(tx: Tx, key: BackupJobKey, now: string): BackupJobRecord | undefined {
  const table = ownerOf(key)?.table;
  const exists = (from: string, id: number): boolean => tx.get(`SELECT 1 FROM ${from} WHERE id = ?`, id) !== undefined;
  if (!exists('backup_repositories', key.repositoryId) || (table !== undefined && !exists(table, key.objectId))) return undefined;
  if (findBackupJob(tx, key) === undefined)
    tx.run(
      `INSERT INTO backup_jobs (id, repository_id, kind, ${columnOf(key)}, covered_until, error) VALUES (?, ?, ?, ?, ?, '')`,
      ...[tx.nextId('backup_jobs'), ...valuesOf(key), now],
    );
  return findBackupJob(tx, key);
}

export function updateBackupJob(tx: Tx, job: BackupJobRecord): void {
  tx.run(
    `UPDATE backup_jobs SET covered_until = ?, runner_id = ?, started_at = ?, succeeded_at = ?, failed_at = ?, error = ?, backup = ?
      WHERE ${ofKey(job)}`,
    ...[job.coveredUntil, job.runnerId, job.startedAt, job.succeededAt, job.failedAt, job.error, job.backup ?? '', ...valuesOf(job)],
  );
}

const KEYS = "key IN ('backups.repository', 'backups.schedule', 'backups.drill.schedule') AND value <> ''";

const sortedIds = (view: View, sql: string): number[] => view.all<{ id: number }>(`${sql} ORDER BY 1`).map(({ id }) => id);

const orWithJob = (column: string): string => `UNION SELECT ${column} FROM backup_jobs WHERE ${column} IS NOT NULL`;

/** The instances, custom volumes and buckets that have a job, or may have a key for backups. */
export function backedUpIds(view: View): Readonly<Record<'instances' | 'volumes' | 'buckets', number[]>> {
  const instances = `SELECT instance_id AS id FROM instances_config WHERE ${KEYS} UNION SELECT instance_id FROM instances_profiles
    WHERE profile_id IN (SELECT profile_id FROM profiles_config WHERE ${KEYS})
    UNION ${selectServicesWith(KEYS)} ${orWithJob('instance_id')}`;
  return { instances: sortedIds(view, instances), ...backedUpInPools(view) };
}

/** The same without the instances. */
export function backedUpInPools(view: View): Readonly<Record<'volumes' | 'buckets', number[]>> {
  const of = (table: string, column: string): number[] =>
    sortedIds(view, `SELECT DISTINCT ${column} AS id FROM ${table} WHERE ${KEYS} ${orWithJob(column)}`);
  return {
    volumes: of('storage_volumes_config', 'storage_volume_id'),
    buckets: of('storage_buckets_config', 'storage_bucket_id'),
  };
}

/** IDs of members. Null stands for the objects that no single member has. */
export type Holders = readonly (number | null)[];

/** As {@link backedUpIds}, for the objects of some members. It reads no rows of the others' instances. */
export function backedUpIdsOf(view: View, holders: Holders): ReturnType<typeof backedUpIds> {
  const ids = (table: string, column: string, condition: string, more = ''): number[] => {
    const job = `OR EXISTS (SELECT 1 FROM backup_jobs WHERE ${column} = o.id)`;
    const sql = `SELECT o.id FROM json_each(?) holder CROSS JOIN ${table} o ON o.node_id IS holder.value
      WHERE ${condition} AND (EXISTS (SELECT 1 FROM ${table}_config WHERE ${column} = o.id AND ${KEYS}) ${more} ${job}) ORDER BY 1`;
    return view.all<{ id: number }>(sql, JSON.stringify(holders)).map(({ id }) => id);
  };
  const ofProfiles = `OR EXISTS (SELECT 1 FROM instances_profiles u CROSS JOIN profiles_config USING (profile_id) WHERE u.instance_id = o.id AND ${KEYS})`;
  return {
    instances: ids('instances', 'instance_id', '1', `${ofProfiles} OR EXISTS (${selectServicesWith(KEYS, 'o.id')})`),
    volumes: ids('storage_volumes', 'storage_volume_id', 'o.type = 2'),
    buckets: ids('storage_buckets', 'storage_bucket_id', '1'),
  };
}

/** The custom volumes and buckets with a key for backups that this member may have to back up. */
export function backedUpOn(view: View, nodeId: number): Readonly<Record<'volumes' | 'buckets', number[]>> {
  const ids = (sql: string): number[] => view.all<{ id: number }>(`${sql} ORDER BY 1`, nodeId).map(({ id }) => id);
  const volumes = `SELECT DISTINCT v.id FROM storage_volumes_config CROSS JOIN storage_volumes v ON v.id = storage_volume_id
    CROSS JOIN storage_pools sp ON sp.id = v.storage_pool_id WHERE ${KEYS} AND (IFNULL(v.node_id = ?, 1) OR ${IS_SHARED})`;
  const buckets = `SELECT DISTINCT b.id FROM storage_buckets_config CROSS JOIN storage_buckets b ON b.id = storage_bucket_id
    WHERE ${KEYS} AND IFNULL(b.node_id = ?, 1)`;
  return { volumes: ids(volumes), buckets: ids(buckets) };
}
