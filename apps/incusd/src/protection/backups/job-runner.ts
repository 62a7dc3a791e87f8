import { Inject, Injectable } from '@nestjs/common';
import type { BackupJobState } from '@incus/db/repositories/backups/backup-jobs.repository.js';
import type { Operation } from '../../core/operations/operation.js';
import { OperationsService } from '../../core/operations/operations.service.js';
import { resourcesOf } from './core/subjects.js';
import { progressOf } from './core/work-order.js';
import { type JobRequest, JobWork } from './job-work.js';
import { JobClaims } from './jobs/job-claims.js';
import type { Job } from './jobs/job-plans.js';

const DESCRIPTIONS: Readonly<Record<Job['kind'], string>> = {
  instance: 'Backing up instance to repository',
  volume: 'Backing up custom volume to repository',
  bucket: 'Backing up bucket to repository',
  drill: 'Running recovery drill',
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
    @Inject(JobWork) private readonly work: JobWork,
  ) {}

  begin(job: Job, request: JobRequest): Operation {
    const { subject } = job;
    const { caller, dueMs } = request;
    return this.operations.begin(caller, {
      description: DESCRIPTIONS[job.kind],
      project: subject === undefined ? '' : (caller?.project ?? subject.project),
      resources: subject === undefined ? {} : resourcesOf(subject),
      cancellable: true,
      run: (operation, signal) => {
        const progress = progressOf(operation);
        const claim = { signal, ...(dueMs === undefined ? {} : { isWanted: (state: BackupJobState) => dueMs(state) !== undefined }) };
        const work = (): Promise<void> =>
          this.claims.run(job, claim, (before) => this.work.carryOut(job, request, { before, operation, signal }));
        if (caller === undefined) return work();
        progress.say('Waiting for other jobs of the repository');
        const opened = (): Promise<void> => {
          progress.say('Opening the repository');
          return work();
        };
        return this.claims.inSlot(job, signal, opened, true);
      },
    });
  }
}
