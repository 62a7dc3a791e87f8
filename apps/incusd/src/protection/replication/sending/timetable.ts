import type { NodeRecord } from '@incus/db/repositories/cluster/nodes.repository.js';
import { fullySentCopies, type ReplicationPlan, updateIntervalMs } from '@incus/db/repositories/replication/replication-plans.js';
import { hasShare, SLOW_WORK } from '../../../core/operations/slow-work.js';

/** First copies take long, so they get this part of the slots at most. */
const FIRST_SLOTS = SLOW_WORK.replication.slots / 2;
const RETRY_MS = { first: 2_000, max: 300_000 };
/** After an update that was too slow for its group, and after a failed retry whose pause was too long, or would have been. */
const SLOW_RETRY_MS = { first: 300_000, max: 3_600_000 };
/** Allows for a late timer and a slower update. */
const MARGIN_MS = 500;
/** Allows for the wait of an idle copy's confirmation. */
const IDLE_MARGIN_MS = 250;

/** One copy that this member keeps up to date. */
export interface Job {
  readonly instanceId: number;
  project: string;
  target: NodeRecord;
  /** The instances whose copies are of one instant, with this one. */
  group: readonly number[];
  intervalMs: number;
  /** What the last update began with. A change of it is sent at once. */
  content: string;
  isFirst: boolean;
  isRunning: boolean;
  failures: number;
  /** Its last pause or update took too long, so the others do not take it along. */
  isSlow: boolean;
  /** How long its last update took. The next one may take as long, also after idle rounds. */
  tookMs: number;
  /** On the clock of the caller. */
  dueMs: number;
}

/** Jobs of one group and one target that run together. */
export type Batch = readonly [Job, ...Job[]];

export type Outcome = 'done' | 'idle' | 'failed' | 'long-pause' | 'slow' | 'unreachable';

export const contentOf = (plan: ReplicationPlan): string =>
  JSON.stringify([
    plan.instance.config['volatile.uuid.generation'],
    updateIntervalMs(plan),
    plan.volumes.map(({ id, pool, snapshots }) => [id, pool, snapshots.map((snapshot) => snapshot.id)]),
  ]);

/** Decides which copies are updated when. It does no I/O. */
export class Timetable {
  /** By instance, and then by target. */
  private readonly jobs = new Map<number, ReadonlyMap<number, Job>>();
  /** The first job of each batch, which takes its slot. */
  private readonly running = new Set<Job>();

  /**
   * @param groups Of some instances of this member. The jobs of the others stay. @param wallMs The time of day at `nowMs`.
   * @returns When the first of their jobs is due.
   */
  follow(groups: readonly (readonly ReplicationPlan[])[], nowMs: number, wallMs: number): number {
    let firstMs = Infinity;
    const grouped = groups.flatMap((plans) => plans.map((plan) => ({ plan, group: plans.map(({ instance }) => instance.id) })));
    for (const { plan, group } of grouped) {
      const { instance, replicas } = plan;
      const isReady = (nodeId: number): boolean => !replicas.some((row) => row.nodeId === nodeId && row.state !== 'copy');
      const content = contentOf(plan);
      const intervalMs = updateIntervalMs(plan);
      const copies = fullySentCopies(plan);
      const jobs = new Map<number, Job>();
      for (const target of plan.targets.filter(({ id }) => isReady(id) && isReady(instance.nodeId))) {
        const copy = copies.find(({ nodeId }) => nodeId === target.id);
        const ageMs = copy === undefined ? Infinity : Math.max(0, wallMs - Date.parse(copy.takenAt));
        const dueMs = nowMs + Math.max(0, intervalMs - headStartMs(intervalMs, copy?.durationMs ?? 0) - ageMs);
        const { project } = instance;
        const fresh = {
          instanceId: instance.id,
          project,
          target,
          group,
          intervalMs,
          content,
          isFirst: true,
          isRunning: false,
          failures: 0,
          isSlow: false,
          tookMs: 0,
          dueMs,
        };
        const job = this.jobs.get(instance.id)?.get(target.id) ?? fresh;
        if (job.content !== content) job.dueMs = nowMs;
        jobs.set(target.id, Object.assign(job, { project, target, group, intervalMs, content, isFirst: copy === undefined }));
        firstMs = Math.min(firstMs, job.dueMs);
      }
      this.jobs.set(instance.id, jobs);
    }
    return firstMs;
  }

  /** For an instance that is no longer replicated by this member. */
  forget(instanceId: number): void {
    this.jobs.delete(instanceId);
  }

  /** The jobs to begin now, the most overdue first. They count as running until {@link finish}. */
  begin(nowMs: number): Batch[] {
    const due = this.waiting()
      .filter(({ dueMs }) => dueMs <= nowMs)
      .sort((a, b) => a.dueMs - b.dueMs);
    return due.flatMap((job) => {
      if (!this.mayBegin(job)) return [];
      const batch: Batch = [job, ...this.partnersOf(job)];
      for (const one of batch) Object.assign(one, { isRunning: true, dueMs: Infinity });
      this.running.add(job);
      return [batch];
    });
  }

  finish(batch: Batch, outcomeOf: (job: Job) => Outcome, begunMs: number, nowMs: number): void {
    for (const job of batch) this.reschedule(job, outcomeOf(job), begunMs, nowMs);
    // After the last first copy of a group, one more update gives all of them one instant.
    const [job] = batch;
    const isFilling = this.othersOf(job).some(({ isFirst, failures }) => isFirst && failures === 0);
    if (outcomeOf(job) === 'done' && !isFilling && this.partnersOf(job).some((one) => !batch.includes(one))) job.dueMs = nowMs;
  }

  /** When {@link begin} has something to do, unless a job finishes before. */
  get nextMs(): number {
    return this.waiting().reduce((min, job) => (job.dueMs < min && this.mayBegin(job) ? job.dueMs : min), Infinity);
  }

  private waiting(): Job[] {
    const waiting: Job[] = [];
    for (const jobs of this.jobs.values()) for (const job of jobs.values()) if (!job.isRunning) waiting.push(job);
    return waiting;
  }

  /** The next update begins so early that it ends before the copy is older than the interval. */
  private reschedule(job: Job, reported: Outcome, begunMs: number, nowMs: number): void {
    // One long pause says nothing about the guest: a daemon or a disk may have hung during it.
    const ofLongPause = job.failures === 0 ? 'failed' : 'slow';
    const outcome = reported === 'long-pause' ? ofLongPause : reported;
    this.running.delete(job);
    job.isRunning = false;
    job.failures = outcome === 'failed' || outcome === 'slow' ? job.failures + 1 : 0;
    job.isSlow = outcome === 'slow';
    job.isFirst &&= outcome !== 'done';
    const retryMs =
      outcome === 'slow'
        ? job.intervalMs + Math.min(SLOW_RETRY_MS.first * 2 ** (job.failures - 1), SLOW_RETRY_MS.max)
        : Math.min(RETRY_MS.first * 2 ** job.failures, RETRY_MS.max, job.intervalMs);
    if (outcome === 'done') job.tookMs = nowMs - begunMs;
    const isCurrent = outcome === 'done' || outcome === 'idle';
    const nextMs = isCurrent ? begunMs + job.intervalMs - headStartMs(job.intervalMs, job.tookMs) : nowMs + retryMs;
    // A change during the update has made it due again.
    job.dueMs = Math.min(job.dueMs, outcome === 'idle' ? withOtherIdle(job, nextMs, begunMs) : nextMs);
  }

  private othersOf({ instanceId, group, target }: Job): Job[] {
    return group.filter((id) => id !== instanceId).flatMap((id) => this.jobs.get(id)?.get(target.id) ?? []);
  }

  private partnersOf(job: Job): Job[] {
    const runsAlone = ({ isFirst, isSlow, failures }: Job): boolean => isFirst || isSlow || failures > 1;
    return runsAlone(job) ? [] : this.othersOf(job).filter((one) => !runsAlone(one));
  }

  private mayBegin(job: Job): boolean {
    return !job.isRunning && !this.partnersOf(job).some(({ isRunning }) => isRunning) && this.hasRoomFor(job);
  }

  private hasRoomFor({ project, isFirst }: Job): boolean {
    const fits = (jobs: readonly Job[], slots: number): boolean =>
      hasShare(jobs.filter((job) => job.project === project).length, jobs.length, slots);
    const running = [...this.running];
    return (
      fits(running, SLOW_WORK.replication.slots) &&
      (!isFirst ||
        fits(
          running.filter((job) => job.isFirst),
          FIRST_SLOTS,
        ))
    );
  }
}

const headStartMs = (intervalMs: number, tookMs: number): number => Math.min(intervalMs / 2, 1.5 * tookMs + MARGIN_MS);

/**
 * Moves the next check of an idle copy forward to a time that all with its interval have, so that one log entry confirms them.
 * These times are a little closer than its own checks would be. So it needs one early check, and then keeps to them.
 */
function withOtherIdle({ intervalMs, tookMs }: Job, nextMs: number, begunMs: number): number {
  const paces = [0.9, 0.7, 0.5].map((share) => share * intervalMs - IDLE_MARGIN_MS);
  const paceMs = paces.find((ms) => ms > 0 && ms <= intervalMs - headStartMs(intervalMs, tookMs));
  const sharedMs = paceMs === undefined ? 0 : nextMs - (nextMs % paceMs);
  return sharedMs > begunMs ? sharedMs : nextMs;
}
