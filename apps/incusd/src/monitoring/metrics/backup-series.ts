import { type BackupFacts, hasFailed, type ScheduledJob } from '../health/facts/backup-facts.js';
import { gaugeText, type Sample } from './exposition.js';

/** A member's place in the cluster. Names are empty on a single server. */
export interface Share {
  readonly self: string;
  /** The other members that serve their own series. */
  readonly reachable: ReadonlySet<string>;
  readonly isFirst: boolean;
}

/**
 * Each series comes from one member: the one that has the instance or volume. The first member also serves the repositories, and the jobs
 * of unreachable members, which are the most likely to be overdue.
 * @param allowed The projects of a restricted caller, which gets no series about repositories and their own jobs.
 */
export function backupSeries({ jobs, repositories }: BackupFacts, share: Share, allowed: ReadonlySet<string> | undefined): string {
  const isServed = (member: string): boolean => member === share.self || (share.isFirst && !share.reachable.has(member));
  const shown = jobs.filter(({ member, project }) => isServed(member) && (allowed?.has(project) ?? true));
  const ofJobs = (value: (job: ScheduledJob) => number | boolean | undefined): Sample[] =>
    shown.flatMap((job): Sample[] => {
      const sample = value(job);
      return sample === undefined ? [] : [[labelsOf(job), sample]];
    });
  return [
    gaugeText(
      'incus_backup_job_last_success_timestamp_seconds',
      'Start of the last successful run of a scheduled backup job.',
      ofJobs(({ succeededMs }) => succeededMs && succeededMs / 1000),
    ),
    gaugeText(
      'incus_backup_job_failed',
      '1 if the last run of a scheduled backup job failed, or it cannot run, else 0.',
      ofJobs(hasFailed),
    ),
    gaugeText(
      'incus_backup_job_overdue',
      '1 if a scheduled backup job has not succeeded in time, else 0.',
      ofJobs(({ isOverdue }) => isOverdue),
    ),
    gaugeText(
      'incus_backup_repository_damaged',
      '1 if the last verification found damage in a backup repository, else 0.',
      allowed === undefined && share.isFirst ? repositories.map(({ name, damage }) => [{ repository: name }, damage !== '']) : [],
    ),
  ].join('');
}

/** Local volumes of different members can have the same name. */
function labelsOf({ repository, type, project, name, pool, member }: ScheduledJob): Record<string, string> {
  const labels = { location: type === 'custom' ? member : '', name, pool, project, repository, type };
  return Object.fromEntries(Object.entries(labels).filter(([, value]) => value !== ''));
}
