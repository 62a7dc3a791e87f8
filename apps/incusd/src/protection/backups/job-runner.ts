import { Inject, Injectable } from '@nestjs/common';
import type { BackupJobState } from '@incus/db/repositories/backups/backup-jobs.repository.js';
import type { Operation } from '../../core/operations/operation.js';
import { OperationsService } from '../../core/operations/operations.service.js';
import type { Store } from '@incus/db/store/store.js';
import type { Caller } from '../../core/access/caller.js';
import { OwnRequests } from '../../core/http/own-requests.js';
import { StoreOf } from '../../core/store.port.js';
import { instancesOfSet } from './core/set-members.js';
import { backUpAsScheduled, oneForEachMember } from './making/other-members.js';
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
    @StoreOf private readonly store: Store,
    @Inject(OwnRequests) private readonly requests: OwnRequests,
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
        // The other members get their turn also after a failure, and only when the slot is free again.
        const goesOn = (): boolean => !signal.aborted && request.asScheduled !== true;
        return this.claims.inSlot(job, signal, opened, true).finally(() => goesOn() && this.backUpElsewhere({ ...caller, signal }, job));
      },
    });
  }

  /** Each member backs up its own services of a stack. */
  private async backUpElsewhere(caller: Caller, { kind, repository, subject }: Job): Promise<void> {
    if (kind !== 'instance' || subject?.kind !== 'instance') return;
    const others = this.store.readNow((view) => instancesOfSet(view, subject.instance)).filter(({ nodeId }) => nodeId !== subject.nodeId);
    for (const service of oneForEachMember(others)) await backUpAsScheduled(this.requests.clientOf(caller), repository.name, service);
  }
}
