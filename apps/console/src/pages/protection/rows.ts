import type { Protection, RestoreProtection } from '@incus/api/cluster/protection.js';
import type { BackupJob } from '@incus/api/storage/backup-repository.js';
import { appendQuery, path } from '@incus/client/calls.js';
import type { Remedy } from '@incus/base/remedy.js';
import { flag, incus, projectFlag } from '../../text/commands.js';
import type { BackupOwner } from '../backups/backup-owner.js';

/** A gap in the protection, and what mends it. */
export interface Gap {
  readonly text: string;
  readonly isFailure: boolean;
  /** A dialog of the console, or else the server's actions. */
  readonly remedy?: 'schedule' | 'back up' | 'drill';
  readonly actions?: Remedy['x_actions'];
  readonly repository?: string;
}

export interface Row extends Protection {
  readonly key: string;
  /** The backup that a restore would take. */
  readonly newest: RestoreProtection | undefined;
  /** Of its backups and its drills. Empty: none. */
  readonly schedule: string;
  readonly drillSchedule: string;
  readonly gaps: readonly Gap[];
}

export const KINDS = {
  instance: { title: 'Instance', entity: 'instance', type: 'container' },
  volume: { title: 'Volume', entity: 'storage_volume', type: 'custom' },
  bucket: { title: 'Bucket', entity: 'storage_bucket', type: 'bucket' },
} as const;

const keyOf = (kind: string, { project, pool, name, location }: Protection | BackupJob): string =>
  (kind === 'instance' || kind === 'drill' ? [kind, project, name] : [kind, project, pool, name, location.replace(/^none$/, '')]).join('/');

const JOB_KINDS: Partial<Record<BackupJob['type'], string>> = { container: 'instance', 'virtual-machine': 'instance', custom: 'volume' };

function restoreGaps(restore: RestoreProtection, isOnly: boolean): (Gap | false)[] {
  const { repository, problem, overdue, left_out: leftOut, drill_error: drillError } = restore;
  return [
    problem !== '' && {
      text: isOnly ? problem : `${repository}: ${problem}`,
      isFailure: true,
      repository,
      ...(restore.x_code === 'repository-unavailable' ? { actions: restore.x_actions } : { remedy: 'back up' }),
    },
    overdue && problem === '' && { text: `The backup to ${repository} is overdue`, isFailure: true, remedy: 'back up', repository },
    leftOut.length > 0 && { text: `Its backup leaves out ${leftOut.join(', ')}`, isFailure: true, remedy: 'back up', repository },
    restore.same_disk && {
      text: `${repository} is on the same disk as the data, and is lost with it`,
      isFailure: false,
      remedy: 'schedule',
    },
    drillError !== '' && { text: `The last drill failed: ${drillError}`, isFailure: true, remedy: 'drill', repository },
  ];
}

export function rowsOf(objects: readonly Protection[], jobs: readonly BackupJob[]): Row[] {
  const schedules = new Map(
    jobs
      .filter(({ schedule }) => !['', '@never'].includes(schedule))
      .map((job) => [keyOf(JOB_KINDS[job.type] ?? job.type, job), job.schedule]),
  );
  const failures = new Map(jobs.filter(({ error }) => error !== '').map((job) => [keyOf(JOB_KINDS[job.type] ?? job.type, job), job]));
  return objects.map((object) => {
    const { type, failover, restores } = object;
    const key = keyOf(type, object);
    const schedule = schedules.get(key) ?? '';
    const newest = restores
      .filter(({ restorable_to }) => restorable_to !== null)
      .toSorted((a, b) => Date.parse(b.restorable_to ?? '') - Date.parse(a.restorable_to ?? ''))[0];
    // A volume may be in the backups of its instance.
    const lacksSchedule = schedule === '' && (type !== 'volume' || newest === undefined);
    const failed = failures.get(key);
    const gaps: (Gap | false)[] = [
      failover.status === 'blocked' && { text: failover.reason, isFailure: true, actions: failover.x_actions },
      ...restores.flatMap((restore) => restoreGaps(restore, restores.length === 1)),
      // The problem of an object without any backup has the error.
      failed !== undefined &&
        newest !== undefined && {
          text: `The last backup failed: ${failed.error}`,
          isFailure: true,
          remedy: 'back up',
          repository: failed.repository,
        },
      lacksSchedule && { text: 'No backup schedule', isFailure: false, remedy: 'schedule' },
      schedule !== '' && restores.length === 0 && { text: 'No backup yet', isFailure: false, remedy: 'back up' },
    ];
    const drillSchedule = type === 'instance' ? (schedules.get(keyOf('drill', object)) ?? '') : '';
    return { ...object, key, newest, schedule, drillSchedule, gaps: gaps.filter((gap) => gap !== false) };
  });
}

/** The row as the dialogs for backups take it. */
export function ownerOf({ type, project, pool, name, location }: Row): Omit<BackupOwner, 'config' | 'canEdit' | 'canManageBackups'> {
  const subject = { type: KINDS[type].type, project, name };
  if (type === 'instance')
    return {
      ...{ ...subject, pool: '', url: appendQuery(path`/1.0/instances/${name}`, { project }) },
      setCommand: (keys) => incus('config', 'set', name, keys, projectFlag(project)),
    };
  const target = location || undefined;
  const url =
    type === 'volume' ? path`/1.0/storage-pools/${pool}/volumes/custom/${name}` : path`/1.0/storage-pools/${pool}/buckets/${name}`;
  return {
    ...{ ...subject, pool, target, url: appendQuery(url, { project, target }) },
    setCommand: (keys) => incus('storage', type, 'set', pool, name, keys, flag('target', target), projectFlag(project)),
  };
}

/** The page with its backups, if it has one. */
export function pageOf({ type, project, pool, name, location }: Row): string {
  if (type === 'instance') return appendQuery(path`/instances/${name}/backups`, { project });
  const page = type === 'bucket' ? path`/storage/${pool}/buckets/${name}` : path`/storage/${pool}/volumes/${name}/backups`;
  return appendQuery(page, { project, target: location || undefined });
}
