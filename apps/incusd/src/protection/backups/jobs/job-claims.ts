import { Inject, Injectable } from '@nestjs/common';
import type { Clock } from '@incus/base/clock.js';
import { Fault, notFound, publicMessageOf } from '@incus/base/fault.js';
import {
  type BackupJobRecord,
  type BackupJobState,
  ensureBackupJob,
  findBackupJob,
  listJobsOfRunner,
  updateBackupJob,
} from '@incus/db/repositories/backups/backup-jobs.repository.js';
import { findBackupRepository } from '@incus/db/repositories/backups/backup-repositories.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { ClockOf } from '../../../core/clock.js';
import { type Peers, PeersOf } from '../../../core/member/peers.js';
import { type ThisMember, ThisMemberOf } from '../../../core/member/this-member.js';
import { StoreOf } from '../../../core/store.port.js';
import { jobsAtOnce } from '../core/repository-config.js';
import { WorkScheduler } from '../../../core/operations/work-scheduler.js';
import { type Job, keyOf, shownJob, textOf } from './job-plans.js';

const INTERRUPTED = 'The daemon stopped, or lost contact with the cluster, before the end';
/** A member that is silent for so long no longer holds its jobs. */
const LOST_AFTER_MS = 300_000;
const ERROR_LENGTH_MAX = 2000;
const POLL_MS = 500;

interface Claim {
  readonly signal: AbortSignal;
  readonly isWanted?: ((state: BackupJobState) => boolean) | undefined;
}
type Work = (before: BackupJobState) => Promise<Partial<BackupJobState>>;

/** The failure of a job that has reached its end: to repeat it at once would only find the same. */
export class Findings extends Fault {
  constructor(message: string, detail: Fault['detail'] = {}) {
    super('internal', message, detail);
  }
}

/** A job runs only under a claim in the database, so never on two members at once, whichever leads the cluster. */
@Injectable()
export class JobClaims {
  /** Keys of the jobs that this daemon has claimed, or is about to. */
  private readonly own = new Set<string>();

  constructor(
    @StoreOf private readonly store: Store,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @PeersOf private readonly peers: Peers,
    @ClockOf private readonly clock: Clock,
    @Inject(WorkScheduler) private readonly scheduler: WorkScheduler,
  ) {}

  /** Waits until this member runs fewer than `limits.jobs` jobs of the repository. Projects alternate, and a project's requested jobs go first. */
  inSlot<T>({ repository, subject }: Job, signal: AbortSignal, work: () => Promise<T>, isRequested = false): Promise<T> {
    const slots = (): number => jobsAtOnce(this.store.readNow((view) => findBackupRepository(view, repository.name)) ?? repository);
    const order = { owner: subject?.project ?? '', signal, isUrgent: isRequested, queue: { key: repository.id, slots } };
    return this.scheduler.run('backupJob', { ...order, disks: subject === undefined ? [] : [subject] }, work);
  }

  /** Whether a member has claimed the job, and may still be at work. */
  isTaken(job: Job, state: BackupJobState | undefined): boolean {
    const runnerId = state?.runnerId ?? null;
    if (runnerId === null) return false;
    if (runnerId === this.thisMember.id) return this.own.has(textOf(keyOf(job)));
    const runner = this.peers.find(runnerId);
    return runner !== undefined && (this.peers.isReachable(runner) || this.peers.silentMs(runner.identity?.member ?? '') < LOST_AFTER_MS);
  }

  /**
   * Runs `work` under the claim, and records how it ended. A cancelled run leaves no trace.
   * @param claim Its `isWanted` judges a scheduled job in the transaction that claims it. Any other job waits for a run that has begun.
   * @param work Returns what else to record.
   */
  async run(job: Job, claim: Claim, work: Work): Promise<void> {
    const isScheduled = claim.isWanted !== undefined;
    while (!(await this.tryRun(job, claim, work))) {
      if (isScheduled) return;
      await this.clock.sleep(POLL_MS, claim.signal);
    }
  }

  /** @returns False if the job is running already, or is not wanted. */
  private async tryRun(job: Job, { signal, isWanted }: Claim, work: Work): Promise<boolean> {
    const key = textOf(keyOf(job));
    if (this.own.has(key)) return false;
    this.own.add(key);
    try {
      const startedAt = this.now();
      const before = await this.claim(job, startedAt, isWanted);
      if (before === undefined) return false;
      const result = await work(before).catch(async (error: unknown) => {
        const failure = { failedAt: this.now(), error: publicMessageOf(error).slice(0, ERROR_LENGTH_MAX) };
        await this.release(
          job,
          startedAt,
          signal.aborted ? {} : { ...failure, ...(error instanceof Findings ? { coveredUntil: startedAt } : {}) },
        );
        throw error;
      });
      await this.release(job, startedAt, { coveredUntil: startedAt, succeededAt: startedAt, failedAt: null, error: '', ...result });
      return true;
    } finally {
      this.own.delete(key);
    }
  }

  /** Releases the claims of an earlier daemon on this member, and those whose end could not be written. */
  async releaseInterrupted(): Promise<void> {
    const isLeft = (job: BackupJobRecord): boolean => !this.own.has(textOf(job));
    if (!this.store.readNow((view) => listJobsOfRunner(view, this.thisMember.id)).some(isLeft)) return;
    await this.store.transaction(async (tx) => {
      for (const job of listJobsOfRunner(tx, this.thisMember.id).filter(isLeft))
        updateBackupJob(tx, { ...job, runnerId: null, error: INTERRUPTED });
    });
  }

  private claim(job: Job, startedAt: string, isWanted: Claim['isWanted']): Promise<BackupJobState | undefined> {
    const runnerId = this.thisMember.id;
    return this.store.transaction(async (tx) => {
      const found = ensureBackupJob(tx, keyOf(job), startedAt);
      if (found === undefined) throw notFound(`The repository or the object of the ${shownJob(job)} has been deleted`);
      const isTaken = found.runnerId !== runnerId && this.isTaken(job, found);
      if (isTaken || isWanted?.(found) === false) return undefined;
      const before = found.runnerId === null ? found : { ...found, error: INTERRUPTED };
      updateBackupJob(tx, { ...before, runnerId, startedAt });
      return before;
    });
  }

  private release(job: Job, startedAt: string, outcome: Partial<BackupJobState>): Promise<void> {
    return this.store.transaction(async (tx) => {
      const found = findBackupJob(tx, keyOf(job));
      if (found?.runnerId === this.thisMember.id && found.startedAt === startedAt)
        updateBackupJob(tx, { ...found, ...outcome, runnerId: null });
    });
  }

  private now(): string {
    return new Date(this.clock.nowMs()).toISOString();
  }
}
