import { Inject, Injectable } from '@nestjs/common';
import type { BackupRepositoryVerifyPost } from '@incus/api/storage/backup-repository.js';
import type { BackupJobState } from '@incus/db/repositories/backups/backup-jobs.repository.js';
import { listSnapshots, type ResticSnapshot } from '@incus/drivers/restic/restic-snapshots.js';
import type { Caller } from '../access/caller.js';
import type { Operation } from '../operations/operation.js';
import { OperationsService } from '../operations/operations.service.js';
import { isDamaged } from './core/backup-catalog.js';
import { BACKUP_TAG } from './core/backup-labels.js';
import { ResticRunner } from './core/restic-runner.js';
import { progressOf, type WorkOrder } from './core/work-order.js';
import { JobClaims } from './jobs/job-claims.js';
import type { Job } from './jobs/job-plans.js';
import { BackupMaker } from './making/backup-maker.js';
import { RepositoryPruner } from './upkeep/repository-pruner.js';
import { RepositoryVerifier } from './upkeep/repository-verifier.js';
import { removeStaleLocks } from '@incus/drivers/restic/restic-upkeep.js';
import { faultFrom } from '@incus/base/fault.js';
import { shownName, type Subject, urlOf } from './core/subjects.js';

export interface JobRequest {
  /** Undefined: a schedule, which has waited for the job's slot. */
  readonly caller: Caller | undefined;
  readonly full?: boolean;
  /** The dependent volumes of an instance, which a request backs up after it. For a schedule they have their own jobs. */
  readonly dependents?: readonly Subject[];
  readonly verify?: BackupRepositoryVerifyPost;
  /** Of a schedule: the scheduled time that the job is due for, in this state. Undefined: another run has come first. */
  readonly dueMs?: (state: BackupJobState) => number | undefined;
}

const DESCRIPTIONS: Readonly<Record<Job['kind'], string>> = {
  instance: 'Backing up instance to repository',
  volume: 'Backing up custom volume to repository',
  server: 'Backing up control plane to repository',
  prune: 'Pruning backup repository',
  verify: 'Verifying backup repository',
};

/** Runs a job on this member as an operation, for a request or a schedule. */
@Injectable()
export class JobRunner {
  constructor(
    @Inject(OperationsService) private readonly operations: OperationsService,
    @Inject(JobClaims) private readonly claims: JobClaims,
    @Inject(ResticRunner) private readonly restics: ResticRunner,
    @Inject(BackupMaker) private readonly maker: BackupMaker,
    @Inject(RepositoryPruner) private readonly pruner: RepositoryPruner,
    @Inject(RepositoryVerifier) private readonly verifier: RepositoryVerifier,
  ) {}

  begin(job: Job, request: JobRequest): Operation {
    const { subject } = job;
    const { caller, dueMs } = request;
    return this.operations.begin(caller, {
      description: DESCRIPTIONS[job.kind],
      project: subject === undefined ? '' : (caller?.project ?? subject.project),
      resources: subject === undefined ? {} : { [subject.kind === 'instance' ? 'instances' : 'storage_volumes']: [urlOf(subject)] },
      cancellable: true,
      run: async (operation, signal) => {
        const progress = progressOf(operation);
        const claim = { signal, ...(dueMs === undefined ? {} : { isWanted: (state: BackupJobState) => dueMs(state) !== undefined }) };
        const work = (): Promise<void> =>
          this.claims.run(job, claim, async (before) => {
            const order = { caller, repository: job.repository, restic: await this.restics.of(job.repository), progress, signal };
            return this.carryOut(job, request, { ...order, before, operation });
          });
        if (caller === undefined) return work();
        progress.say('Waiting for other jobs of the repository');
        await this.claims.inSlot(job, signal, () => {
          progress.say('Opening the repository');
          return work();
        });
        await this.backUpDependents(job, request, signal);
      },
    });
  }

  private async backUpDependents({ repository }: Job, { dependents = [], ...request }: JobRequest, signal: AbortSignal): Promise<void> {
    for (const subject of dependents) {
      signal.throwIfAborted();
      const backup = this.begin({ kind: 'volume', repository, subject }, request);
      await backup.done;
      if (backup.failure !== undefined) throw faultFrom(`Failed to back up dependent volume ${shownName(subject)}`, backup.failure);
    }
  }

  private async carryOut(
    job: Job,
    request: JobRequest,
    order: WorkOrder & { before: BackupJobState; operation: Operation },
  ): Promise<Partial<BackupJobState>> {
    const { before, operation } = order;
    // The lock of a restic that was killed would keep the user's own restic out.
    if (before.error !== '') await removeStaleLocks(order.restic, order.signal);
    if (job.kind === 'prune' || job.kind === 'verify') {
      const post = request.verify ?? { restore: false, repair: false, name: '' };
      await (job.kind === 'prune'
        ? this.pruner.prune(order)
        : this.verifier.verify(post, order, (checks) => operation.updateMetadata({ checks })));
      return {};
    }
    const dueMs = request.dueMs?.(before);
    // An interrupted run may have stored its backup, and only failed to say so.
    const stored = dueMs === undefined || before.error === '' ? undefined : await this.backupSince(job, dueMs, order);
    if (stored !== undefined) return { backup: stored.id, succeededAt: stored.time };
    const previous = {
      parent: before.backup || undefined,
      previousAt: before.error === '' ? (before.succeededAt ?? undefined) : undefined,
    };
    const backup = await this.maker.make(job.subject, { ...order, ...previous, full: request.full ?? false });
    operation.updateMetadata({ backup });
    return { backup: backup.id };
  }

  private async backupSince(
    { subject }: Job,
    sinceMs: number,
    { repository, restic, signal }: WorkOrder,
  ): Promise<ResticSnapshot | undefined> {
    const series = this.maker.series(subject);
    const snapshots = await listSnapshots(restic, [BACKUP_TAG, ...restic.tags], signal);
    return snapshots.findLast(({ id, host, time }) => host === series && Date.parse(time) >= sinceMs && !isDamaged(repository, id));
  }
}
