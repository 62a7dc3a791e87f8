import { Inject, Injectable } from '@nestjs/common';
import type { BackupRepositoryVerifyPost } from '@incus/api/storage/backup-repository.js';
import type { BackupJobState } from '@incus/db/repositories/backups/backup-jobs.repository.js';
import { removeStaleLocks } from '@incus/drivers/restic/restic-upkeep.js';
import type { Caller } from '../../core/access/caller.js';
import { clock } from '../../core/clock.js';
import type { Operation } from '../../core/operations/operation.js';
import { ResticRunner } from './core/restic-runner.js';
import { progressOf } from './core/work-order.js';
import type { Job } from './jobs/job-plans.js';
import { BackupMaker } from './making/backup-maker.js';
import { incompleteBackup } from './making/lacks.js';
import { TrialRestores } from './restoring/trial-restores.js';
import { dueParts } from './upkeep/daily-parts.js';
import { RepositoryPruner } from './upkeep/repository-pruner.js';
import { RepositoryVerifier } from './upkeep/repository-verifier.js';
import { warningsOf } from '../../core/operations/operation-warnings.js';

export interface JobRequest {
  /** Undefined: a schedule, which has waited for the job's slot. */
  readonly caller: Caller | undefined;
  readonly full?: boolean;
  readonly images?: boolean | undefined;
  readonly asScheduled?: boolean | undefined;
  readonly verify?: BackupRepositoryVerifyPost;
  /** Of a schedule: the scheduled time that the job is due for, in this state. Undefined: another run has come first. */
  readonly dueMs?: (state: BackupJobState) => number | undefined;
}

/** What each kind of job does under its claim. */
@Injectable()
export class JobWork {
  constructor(
    @Inject(ResticRunner) private readonly restics: ResticRunner,
    @Inject(BackupMaker) private readonly maker: BackupMaker,
    @Inject(RepositoryPruner) private readonly pruner: RepositoryPruner,
    @Inject(RepositoryVerifier) private readonly verifier: RepositoryVerifier,
    @Inject(TrialRestores) private readonly trials: TrialRestores,
  ) {}

  /** @returns What else to record. */
  async carryOut(
    { kind, repository, subject }: Job,
    request: JobRequest,
    { before, operation, signal }: { readonly before: BackupJobState; readonly operation: Operation; readonly signal: AbortSignal },
  ): Promise<Partial<BackupJobState>> {
    const order = {
      caller: request.caller,
      repository,
      restic: await this.restics.of(repository),
      progress: progressOf(operation),
      signal,
    };
    if (kind === 'drill' && subject?.kind === 'instance') {
      operation.updateMetadata({ backup: await this.trials.drill(subject, order, warningsOf(operation)) });
      return {};
    }
    // The lock of a restic that was killed would keep the user's own restic out.
    if (before.error !== '') await removeStaleLocks(order.restic, signal);
    if (kind === 'prune') {
      operation.updateMetadata({ expired: (await this.pruner.prune(order)).length });
      return {};
    }
    if (kind === 'verify') {
      const parts = repository.config['verify.schedule'] ? undefined : dueParts(before.coveredUntil, clock.nowMs());
      const post = request.verify ?? { restore: false, repair: false, name: '', parts };
      await this.verifier.verify(post, order, (checks) => operation.updateMetadata({ checks }));
      return {};
    }
    const dueMs = request.dueMs?.(before);
    // In a damaged repository, only a backup that was read back counts.
    const mayBeStored = dueMs !== undefined && before.error !== '' && repository.damage === undefined;
    const stored = mayBeStored ? await this.maker.findSince(subject, dueMs, order) : undefined;
    if (stored !== undefined) return { backup: stored.id, succeededAt: stored.created_at };
    const { full = false, images, asScheduled } = request;
    const { backup, lacking } = await this.maker.make(subject, { ...order, full, images, asScheduled }, warningsOf(operation));
    operation.updateMetadata({ backup });
    if (lacking.length > 0) throw incompleteBackup(backup.id, lacking);
    return { backup: backup.id };
  }
}
