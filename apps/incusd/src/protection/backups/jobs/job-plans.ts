/** The jobs that the configuration asks for, and how they stand. It only reads the database. */
import type { BackupJob } from '@incus/api/storage/backup-repository.js';
import {
  type BackupJobKey,
  type BackupJobKind,
  type BackupJobState,
  findBackupJob,
  type Holders,
  listBackupJobs,
} from '@incus/db/repositories/backups/backup-jobs.repository.js';
import { type BackupRepositoryRecord, listBackupRepositories } from '@incus/db/repositories/backups/backup-repositories.repository.js';
import { findNodeById } from '@incus/db/repositories/cluster/nodes.repository.js';
import type { View } from '@incus/db/store/store.js';
import { pastMs } from '@incus/base/clock.js';
import { isTimed, lastScheduledMs, nextScheduledMs } from '../../../storage/snapshots/snapshot-schedule.js';
import { scheduleProblem } from '../../../storage/snapshots/idle-schedules.js';
import { listSubjects, readSubjects, shownName, type AnySubject } from '../core/subjects.js';
import { ownerOfDependent } from '@incus/db/repositories/storage/dependent-volumes.js';
import { holdsStack } from '../core/set-members.js';
import { BACKUP_KEY, DRILL_KEY, isOfStack, stackLeaders } from './stack-leaders.js';
import { LIGHT_SLICE, type SlicedRead } from '../../../core/sliced-read.js';
import { scheduleSeedOf } from '@incus/db/repositories/stacks/stack-series.repository.js';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';

const HOUR_MS = 3600_000;
export const RETRY_MS = 600_000;

/** What can be run. */
export interface Job {
  readonly kind: BackupJobKind;
  readonly repository: BackupRepositoryRecord;
  /** Of the kinds `instance`, `volume`, `bucket` and `drill`. */
  readonly subject: AnySubject | undefined;
}

export interface JobPlan extends Omit<Job, 'repository'> {
  readonly repositoryName: string;
  /** Undefined with a problem. */
  readonly repository: BackupRepositoryRecord | undefined;
  /** Empty: it runs only on request. */
  readonly schedule: string;
  /** Undefined until a member has seen it. */
  readonly state: BackupJobState | undefined;
  /** Why its schedule cannot be followed. */
  readonly problem: string;
  /** Of a dependent volume without a schedule of its own, and of a further service of a stack: the ID of the instance whose job backs it up. */
  readonly followsId?: number | undefined;
  /** Of a stack. It stands for the IDs of its instances, so that its times stay when those change. */
  readonly seedId?: number | undefined;
}

export const keyOf = ({ kind, repository, subject }: Job): BackupJobKey => ({
  repositoryId: repository.id,
  kind,
  objectId: subject?.id ?? 0,
});
export const textOf = ({ repositoryId, kind, objectId }: BackupJobKey): string => `${repositoryId}/${kind}/${objectId}`;

/** Such as `backup of default/web`. */
export const shownJob = ({ kind, subject }: Pick<Job, 'kind' | 'subject'>): string =>
  subject === undefined
    ? ({ server: 'backup of the control plane', prune: 'prune' }[kind as string] ?? 'verification')
    : `${kind === 'drill' ? 'recovery drill' : 'backup'} of ${shownName(subject)}`;

export const typeOf = ({ kind, subject }: Pick<Job, 'kind' | 'subject'>): BackupJob['type'] =>
  kind === 'prune' || kind === 'verify' || kind === 'drill' ? kind : (subject?.type ?? 'server');

const timed = (schedule = ''): string => (isTimed(schedule) ? schedule : '');

type StateOf = (key: BackupJobKey) => BackupJobState | undefined;

/** All of the cluster. */
export function listJobPlans(view: View): JobPlan[] {
  const states = new Map(listBackupJobs(view).map((job) => [textOf(job), job]));
  const stateOf: StateOf = (key) => states.get(textOf(key));
  return [...plansOfSubjects(view, listSubjects(view), stateOf), ...plansOfRepositories(view, stateOf)];
}

/** The plans of {@link listJobPlans} that have a subject, in slices. @param holders Undefined: of all members. */
export async function readSubjectPlans(read: SlicedRead, holders?: Holders): Promise<JobPlan[]> {
  const subjects = await readSubjects(read, holders);
  const leaders = read.now((view) => stackLeaders(view, subjects));
  return read.collect(subjects, (view, slice) => plansOfSubjects(view, slice, storedIn(view), leaders), LIGHT_SLICE);
}

const storedIn =
  (view: View): StateOf =>
  (key) =>
    findBackupJob(view, key);

function planOf(job: Job, schedule: string, stateOf: StateOf): JobPlan[] {
  const state = stateOf(keyOf(job));
  return schedule === '' && state === undefined ? [] : [{ ...job, repositoryName: job.repository.name, schedule, state, problem: '' }];
}

export function plansOfRepositories(view: View, stateOf = storedIn(view)): JobPlan[] {
  return listBackupRepositories(view).flatMap((repository) =>
    (['server', 'prune', 'verify'] as const).flatMap((kind) => {
      const schedule = timed(repository.config[`${kind}.schedule`] ?? (kind === 'server' ? '' : '@daily'));
      return planOf({ kind, repository, subject: undefined }, schedule, stateOf);
    }),
  );
}

/** @param subjects With a service, also the other services of its stack on its member. */
export function plansOfSubjects(
  view: View,
  subjects: readonly AnySubject[],
  stateOf = storedIn(view),
  leaders = stackLeaders(view, subjects),
): JobPlan[] {
  const repositories = listBackupRepositories(view);
  const ofKind = (subject: AnySubject, kind: BackupJobKind, key: string): JobPlan[] => {
    const [wanted, schedule] = [subject.config['backups.repository'] ?? '', timed(subject.config[key])];
    const problem = schedule === '' ? '' : scheduleProblem(view, subject, key, repositories);
    const runnable = repositories.filter(({ name }) => problem === '' || name !== wanted);
    return [
      ...(problem === '' ? [] : [{ kind, subject, repositoryName: wanted, repository: undefined, schedule, state: undefined, problem }]),
      ...runnable.flatMap((repository) => planOf({ kind, subject, repository }, repository.name === wanted ? schedule : '', stateOf)),
    ];
  };
  const following = (plan: JobPlan, followsId: number | undefined): JobPlan => {
    if (followsId === undefined) return plan;
    const { state, repository } = plan;
    const leading = repository && stateOf({ repositoryId: repository.id, kind: 'instance', objectId: followsId });
    return { ...plan, followsId, state: state && { ...state, runnerId: state.runnerId ?? leading?.runnerId ?? null } };
  };
  const seeded = (plans: readonly JobPlan[], instance: Pick<InstanceRecord, 'id' | 'config' | 'expandedConfig'>): JobPlan[] => {
    const seedId = plans.length > 0 && holdsStack(instance) ? scheduleSeedOf(view, instance) : undefined;
    return plans.map((plan) => (seedId === undefined ? plan : { ...plan, seedId }));
  };
  const ofSubject = (subject: AnySubject): JobPlan[] => {
    const plans = ofKind(subject, subject.kind, BACKUP_KEY);
    if (subject.kind === 'bucket') return plans;
    if (subject.kind === 'instance') {
      const { id, instance } = subject;
      // One drill restores all services of a stack.
      const drills = leaders.drills.has(id) && isOfStack(instance, DRILL_KEY) ? [] : ofKind(subject, 'drill', DRILL_KEY);
      return seeded([...plans.map((plan) => following(plan, leaders.backups.get(id))), ...drills], instance);
    }
    const owner = subject.volume.config[BACKUP_KEY] ? undefined : ownerOfDependent(view, subject.volume);
    if (owner?.id === undefined || owner.expandedConfig['backups.repository'] !== subject.config['backups.repository']) return plans;
    const leaderId = leaders.backups.get(owner.id) ?? owner.id;
    const followers = plans.map((plan) => following(plan, leaderId));
    return seeded(followers, { ...owner, id: owner.id });
  };
  return subjects.flatMap(ofSubject);
}

/** The part of a plan that says when it is due. */
export interface JobTiming extends Pick<JobPlan, 'kind' | 'schedule' | 'state' | 'problem' | 'followsId' | 'seedId'> {
  readonly subject: { readonly id: number } | undefined;
  readonly repository: { readonly id: number } | undefined;
}

/** Spreads `@daily` and the other aliases over their period. */
const seedOf = ({ kind, subject, repository, followsId, seedId }: JobTiming): number =>
  followsId === undefined
    ? (seedId ?? subject?.id ?? repository?.id ?? 0) * 5 +
      { instance: 0, volume: 1, bucket: 1, server: 2, prune: 3, verify: 4, drill: 2 }[kind]
    : (seedId ?? followsId) * 5;

/** The latest scheduled time, at least `lateMs` ago, that no run has covered. A run in the future has covered nothing. */
export function openTimeMs(plan: JobTiming, nowMs: number, lateMs = 0): number | undefined {
  if (plan.state === undefined || plan.schedule === '') return undefined;
  return lastScheduledMs(plan.schedule, seedOf(plan), { afterMs: pastMs(plan.state.coveredUntil, nowMs) ?? 0, untilMs: nowMs - lateMs });
}

/** Whatever was missed, one run makes up for it. A failed run is repeated after a while, or at the next scheduled time. */
export function isDue(plan: JobPlan, nowMs: number): boolean {
  const openMs = openTimeMs(plan, nowMs);
  const failedMs = pastMs(plan.state?.failedAt, nowMs) ?? 0;
  return openMs !== undefined && plan.followsId === undefined && (openMs > failedMs || nowMs - failedMs >= RETRY_MS);
}

/** Until when a job needs no look, unless its rows change. That is the present for one that is new, due, running or in trouble. */
export function restsUntilMs(plan: JobPlan, nowMs: number): number {
  const { schedule, state, problem } = plan;
  if (schedule === '') return Infinity;
  const isCalm = problem === '' && state?.runnerId === null && state.error === '' && openTimeMs(plan, nowMs) === undefined;
  return isCalm ? (nextScheduledMs(schedule, seedOf(plan), nowMs) ?? nowMs + 24 * HOUR_MS) : nowMs;
}

export function statusOf(plan: JobTiming, nowMs: number): BackupJob['status'] {
  const { state, problem } = plan;
  if (problem !== '') return 'failed';
  const isRunning = (state?.runnerId ?? null) !== null;
  if (openTimeMs(plan, nowMs, (isRunning ? 24 : 1) * HOUR_MS) !== undefined) return 'overdue';
  if (isRunning) return 'running';
  if ((state?.error ?? '') !== '') return 'failed';
  return (state?.succeededAt ?? null) === null ? 'waiting' : 'succeeded';
}

export function renderJob(view: View, plan: JobPlan, nowMs: number): BackupJob {
  const { subject, state, schedule } = plan;
  const nodeId = state?.runnerId ?? subject?.nodeId;
  const nextMs = plan.problem === '' ? nextScheduledMs(schedule, seedOf(plan), nowMs) : undefined;
  return {
    repository: plan.repositoryName,
    type: typeOf(plan),
    project: subject?.project ?? '',
    name: subject?.name ?? '',
    pool: subject?.pool ?? '',
    location: (nodeId === undefined ? undefined : findNodeById(view, nodeId)?.name) ?? '',
    schedule,
    status: statusOf(plan, nowMs),
    succeeded_at: state?.succeededAt ?? '',
    failed_at: state?.failedAt ?? '',
    error: plan.problem || (state?.error ?? ''),
    next_at: nextMs === undefined ? '' : new Date(nextMs).toISOString(),
  };
}
