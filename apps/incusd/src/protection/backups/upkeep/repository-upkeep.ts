import { Inject, Injectable } from '@nestjs/common';
import { conflict } from '@incus/base/fault.js';
import type { RepositoryBackup, RepositoryLocks } from '@incus/api/storage/backup-repository.js';
import { quote } from '@incus/api/values/go-text.js';
import { getBackupRepository } from '@incus/db/repositories/backups/backup-repositories.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { countLocks, removeAllLocks, removeStaleLocks } from '@incus/drivers/restic/restic-upkeep.js';
import type { Caller } from '../../../core/access/caller.js';
import { StoreOf } from '../../../core/store.port.js';
import { ResticRunner } from '../core/restic-runner.js';
import { JobClaims } from '../jobs/job-claims.js';
import { listJobPlans } from '../jobs/job-plans.js';
import { RepositoryPruner } from './repository-pruner.js';

/** The requests of an administrator that are answered at once, and are no jobs. */
@Injectable()
export class RepositoryUpkeep {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(ResticRunner) private readonly restics: ResticRunner,
    @Inject(RepositoryPruner) private readonly pruner: RepositoryPruner,
    @Inject(JobClaims) private readonly claims: JobClaims,
  ) {}

  async expired(caller: Caller, name: string): Promise<RepositoryBackup[]> {
    const { signal } = caller;
    const repository = await this.store.read((view) => getBackupRepository(view, name));
    const restic = await this.restics.of(repository);
    return this.restics.query(caller, () => this.pruner.expired({ repository, restic, signal }));
  }

  async unlock(caller: Caller, name: string, all: boolean): Promise<RepositoryLocks> {
    const { signal } = caller;
    const [repository, plans] = await this.store.read((view) => [getBackupRepository(view, name), listJobPlans(view)] as const);
    if (all && plans.some((plan) => plan.repositoryName === name && this.claims.isTaken({ ...plan, repository }, plan.state)))
      throw conflict(`A job of backup repository ${quote(name)} is running, and may hold a lock. Cancel its operation first`);
    const restic = await this.restics.of(repository);
    return this.restics.query(caller, async () => {
      const before = await countLocks(restic, signal);
      await (all ? removeAllLocks : removeStaleLocks)(restic, signal);
      const left = await countLocks(restic, signal);
      return { removed: Math.max(0, before - left), left };
    });
  }
}
