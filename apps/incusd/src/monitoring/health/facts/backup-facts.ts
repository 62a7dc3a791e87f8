/** The state of the backups in repositories. It only reads the database, so it also covers the objects on offline members. */
import type { BackupJob } from '@incus/api/storage/backup-repository.js';
import { listBackupRepositories } from '@incus/db/repositories/backups/backup-repositories.repository.js';
import { listNodes } from '@incus/db/repositories/cluster/nodes.repository.js';
import type { Store, View } from '@incus/db/store/store.js';
import { clock } from '../../../core/clock.js';
import { SlicedRead } from '../../../core/sliced-read.js';
import {
  type JobPlan,
  type JobTiming,
  plansOfRepositories,
  readSubjectPlans,
  statusOf,
  typeOf,
} from '../../../protection/backups/jobs/job-plans.js';
import { pastMs } from '@incus/base/clock.js';
import { findSeries } from '@incus/db/repositories/backups/backup-series.repository.js';
import type { Holders } from '@incus/db/repositories/backups/backup-jobs.repository.js';
import { sharedFact } from '@incus/db/store/shared-facts.js';
import type { Judged } from './verdicts.js';

export interface ScheduledJob extends Pick<BackupJob, 'repository' | 'type' | 'project' | 'name'> {
  /** Of a custom volume or a bucket; otherwise empty. */
  readonly pool: string;
  /** The member that has the instance or the local volume. Empty if no single member has it, and on a single server. */
  readonly member: string;
  /** Why the schedule cannot be followed. */
  readonly problem: string;
  /** Of the last attempt. It stays while the next one runs. */
  readonly error: string;
  /** Names the files that its last backup lacks. */
  readonly omission?: string;
  readonly isOverdue: boolean;
  readonly succeededMs: number | undefined;
}

export interface BackupFacts {
  readonly jobs: readonly ScheduledJob[];
  /** `damage` is empty for a repository in which no verification has found any. */
  readonly repositories: readonly { readonly name: string; readonly damage: string }[];
  /** The recovery of lost servers is not finished, so no schedule runs. */
  readonly isRecovering?: boolean;
}

/** A job without what depends on the time. */
export interface KeptJob extends Judged<ScheduledJob> {
  readonly timeless: Omit<ScheduledJob, 'isOverdue' | 'succeededMs'>;
  readonly timing: JobTiming;
}

export const hasFailed = ({ problem, error }: ScheduledJob): boolean => problem !== '' || error !== '';

/** A server that is not clustered has no identity. */
const memberNames = sharedFact((view: View) => new Map(listNodes(view).map(({ id, name, identity }) => [id, identity ? name : ''])));
export const memberName = (view: View, nodeId: number | null | undefined): string => memberNames(view).get(nodeId ?? 0) ?? '';

/** A failed drill counts also if it was requested. */
export const isReported = ({ schedule, kind, state }: JobPlan): boolean => schedule !== '' || (kind === 'drill' && Boolean(state?.error));

function keptJobOf(view: View, plan: JobPlan): KeptJob {
  const { kind, subject, repository, schedule, state, problem, followsId, seedId } = plan;
  const volume = subject?.kind === 'volume' ? subject.volume : undefined;
  return {
    timeless: {
      repository: plan.repositoryName,
      type: typeOf(plan),
      project: subject?.project ?? '',
      name: subject?.name ?? '',
      pool: subject?.kind === 'instance' ? '' : (subject?.pool ?? ''),
      member: memberName(view, (volume ?? subject)?.nodeId),
      problem,
      error: state?.error ?? '',
      omission: (kind !== 'drill' && subject && findSeries(view, subject)?.omission) || '',
    },
    timing: {
      kind,
      schedule,
      state,
      problem,
      followsId,
      seedId,
      subject: subject && { id: subject.id },
      repository: repository && { id: repository.id },
    },
  };
}

export const keptJobsOf = (view: View, plans: readonly JobPlan[]): KeptJob[] =>
  plans.filter(isReported).map((plan) => keptJobOf(view, plan));

export function jobAt({ timeless, timing }: KeptJob, nowMs: number): ScheduledJob {
  return { ...timeless, isOverdue: statusOf(timing, nowMs) === 'overdue', succeededMs: pastMs(timing.state?.succeededAt, nowMs) };
}

export const repositoriesOf = (view: View): BackupFacts['repositories'] =>
  listBackupRepositories(view).map(({ name, damage }) => ({ name, damage: damage?.text ?? '' }));

/** For metrics: the jobs of these members. */
export async function backupFacts(store: Pick<Store, 'readNow'>, holders: Holders): Promise<BackupFacts> {
  const read = new SlicedRead(store);
  const plans = [...(await readSubjectPlans(read, holders)), ...read.now((view) => plansOfRepositories(view))];
  return {
    jobs: await read.collect(plans, (view, slice) => keptJobsOf(view, slice).map((job) => jobAt(job, clock.nowMs()))),
    repositories: read.now(repositoriesOf),
  };
}
