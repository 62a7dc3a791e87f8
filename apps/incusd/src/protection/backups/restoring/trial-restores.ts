import { Inject, Injectable } from '@nestjs/common';
import { notFound, publicMessageOf } from '@incus/base/fault.js';
import type { RepositoryBackup } from '@incus/api/storage/backup-repository.js';
import { quote } from '@incus/api/values/go-text.js';
import { findInstance, getInstance } from '@incus/db/repositories/instances/instances.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { failedBy } from '@incus/drivers/restic/restic-complaints.js';
import { type Caller, daemonIn } from '../../../core/access/caller.js';
import { isStartProtected } from '../../../instances/core/security-keys.js';
import { StoreOf } from '../../../core/store.port.js';
import { BackupCatalog, type FoundBackup } from '../core/backup-catalog.js';
import { isComplete, isDamaged } from '../core/repository-contents.js';
import { requireLayout } from '../core/backup-labels.js';
import { isInPool, type Subject } from '../core/subjects.js';
import type { WorkOrder } from '../core/work-order.js';
import { Findings } from '../jobs/job-claims.js';
import { BackupRestores } from './backup-restores.js';
import { BootChecks } from './boot-checks.js';
import { DrillWorkflow } from './drill-workflow.js';

const BOOT_SECONDS = 300;

/** Restores a backup with its set into a scratch instance, boots it, and deletes it. */
@Injectable()
export class TrialRestores {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(BackupCatalog) private readonly catalog: BackupCatalog,
    @Inject(BackupRestores) private readonly restores: BackupRestores,
    @Inject(DrillWorkflow) private readonly drills: DrillWorkflow,
    @Inject(BootChecks) private readonly boots: BootChecks,
  ) {}

  /** For each instance of the caller's project, also for a deleted one, the backup that a restore would take. @throws NewerFormat */
  async latestIn(caller: Caller, { repository }: WorkOrder): Promise<FoundBackup[]> {
    const opened = await this.catalog.open(caller, repository.name);
    opened.contents.snapshots.forEach(requireLayout);
    const rank = (backup: RepositoryBackup): number =>
      4 * Number(!backup.foreign) + 2 * Number(Boolean(backup.owner)) + Number(isComplete(backup));
    const latest = new Map<string, RepositoryBackup>();
    for (const backup of opened.reachable) {
      const { project, name } = backup.owner ?? backup;
      if (project !== caller.project || isInPool(backup.type) || isDamaged(repository, backup.id)) continue;
      if (rank(backup) >= rank(latest.get(name) ?? backup)) latest.set(name, backup);
    }
    return [...latest.values()].map((backup) => ({ ...opened, backup }));
  }

  /** A trial of the latest backup of an instance. @throws Findings, unless the repository is out of reach */
  async drill(subject: Subject, order: WorkOrder, warn: (text: string) => void): Promise<RepositoryBackup> {
    const caller = order.caller ?? daemonIn(subject.project, order.signal);
    const found = (await this.latestIn({ ...caller, signal: order.signal }, order)).find(
      ({ backup }) => backup.owner?.name === subject.name,
    );
    try {
      if (found === undefined) throw notFound(`${order.restic.shown} has no backup of instance ${quote(subject.name)}`);
      const note = await this.try(caller, found, order);
      if (note !== '') warn(note);
      return found.backup;
    } catch (error) {
      throw order.signal.aborted || failedBy(error, 'unreachable') ? error : new Findings(publicMessageOf(error));
    }
  }

  /** In the caller's project, on this member. @returns What was not tested. @throws Fault when a step fails */
  async try(caller: Caller, found: FoundBackup, { progress, signal }: WorkOrder): Promise<string> {
    const { owner, left_out: leftOut = [] } = found.backup;
    const timeout =
      owner && this.store.readNow((view) => findInstance(view, owner.project, owner.name))?.expandedConfig['backups.drill.timeout'];
    let untested = leftOut.length === 0 ? '' : `It ran without these volumes, which its backup does not hold: ${leftOut.join(', ')}`;
    await this.drills.run(caller.project, async (name) => {
      await this.restores.createInstance(caller, found, { name, pool: '' }, { progress, signal, warn: () => undefined }, true);
      const instance = await this.store.read((view) => getInstance(view, caller.project, name));
      if (isStartProtected(instance)) {
        untested = 'It was restored, but not started: it has start protection';
        return;
      }
      progress.say(`Starting a copy of ${(owner ?? found.backup).name}`);
      await this.boots.boot(caller, instance, Number(timeout || BOOT_SECONDS) * 1000, signal);
    });
    return untested;
  }
}
