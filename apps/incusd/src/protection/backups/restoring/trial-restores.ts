import { Inject, Injectable } from '@nestjs/common';
import { notFound, publicMessageOf } from '@incus/base/fault.js';
import type { RepositoryBackup } from '@incus/api/storage/backup-repository.js';
import { BackupRuns, isComplete } from '@incus/api/storage/backup-runs.js';
import { isTrue, quote } from '@incus/api/values/go-text.js';
import { findInstance, getInstance } from '@incus/db/repositories/instances/instances.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { failedBy } from '@incus/drivers/restic/restic-complaints.js';
import { volumeDisks } from '@incus/db/repositories/admission/disk-volumes.js';
import { APPLY_KEYS, urlOfMark } from '@incus/api/server/apply.js';
import { type Caller, daemonIn } from '../../../core/access/caller.js';
import { StoreOf } from '../../../core/store.port.js';
import { BackupCatalog, type FoundBackup } from '../core/backup-catalog.js';
import { isDamaged } from '../core/repository-contents.js';
import { requireLayout } from '../core/backup-labels.js';
import { isInPool, type Subject } from '../core/subjects.js';
import type { WorkOrder } from '../core/work-order.js';
import { Findings } from '../jobs/job-claims.js';
import { readDefinition } from '../core/stack-definition.js';
import { BackupRestores } from './backup-restores.js';
import { BootChecks } from './boot-checks.js';
import { DrillWorkflow } from './drill-workflow.js';
import { DrillSpace } from './drill-space.js';
import { describedInstance, type RestoreWork, servicesOfBackup } from './backup-reading.js';
import { bootCopies, type TrialCopy } from './drill-boots.js';
import { asTrial, type TrialPlace } from './trial-instance.js';
import type { Place } from './set-volumes.js';
import { presentServicesOf } from '../core/stack-of-backup.js';

const BOOT_SECONDS = 300;

/** Restores a backup with its set into scratch instances, boots them, and deletes them. */
@Injectable()
export class TrialRestores {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(BackupCatalog) private readonly catalog: BackupCatalog,
    @Inject(BackupRestores) private readonly restores: BackupRestores,
    @Inject(DrillWorkflow) private readonly drills: DrillWorkflow,
    @Inject(BootChecks) private readonly boots: BootChecks,
    @Inject(DrillSpace) private readonly space: DrillSpace,
  ) {}

  /** For each instance of the caller's project, also for a deleted one, the backup that a restore would take. @throws NewerFormat */
  async latestIn(caller: Caller, { repository }: WorkOrder): Promise<FoundBackup[]> {
    const opened = await this.catalog.open(caller, repository.name);
    opened.contents.snapshots.forEach(requireLayout);
    const runs = new BackupRuns(opened.reachable);
    const rank = (backup: RepositoryBackup): number =>
      4 * Number(!backup.foreign) + 2 * Number(Boolean(backup.owner)) + Number(isComplete(runs.whole(backup)));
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
    const latest = await this.latestIn({ ...caller, signal: order.signal }, order);
    const found = latest.find(({ backup }) => backup.owner?.name === subject.name) ?? this.latestOfStack(subject, latest);
    try {
      if (found === undefined) throw notFound(`${order.restic.shown} has no backup of instance ${quote(subject.name)}`);
      const note = await this.try(caller, found, order);
      if (note !== '') warn(note);
      return found.backup;
    } catch (error) {
      throw order.signal.aborted || failedBy(error, 'unreachable') ? error : new Findings(publicMessageOf(error));
    }
  }

  /** For a service that is newer than the last backup of its stack. */
  private latestOfStack({ id, project }: Subject, latest: readonly FoundBackup[]): FoundBackup | undefined {
    const newestFirst = latest.toSorted((a, b) => Date.parse(b.backup.created_at) - Date.parse(a.backup.created_at));
    return this.store.readNow((view) =>
      newestFirst.find(({ backup }) => presentServicesOf(view, project, backup)?.some((one) => one.id === id)),
    );
  }

  /** On this member. @returns What was not tested. @throws Fault when a step fails */
  async try(caller: Caller, found: FoundBackup, { progress, signal: cancel }: WorkOrder): Promise<string> {
    const { owner, stack, volumes = [], left_out: leftOut = [] } = found.backup;
    const timeout =
      owner && this.store.readNow((view) => findInstance(view, owner.project, owner.name))?.expandedConfig['backups.drill.timeout'];
    const notes = leftOut.length === 0 ? [] : [`It ran without these volumes, which its backup does not hold: ${leftOut.join(', ')}`];
    const services = stack === undefined ? [found] : servicesOfBackup(found, (text) => notes.push(text));
    const parts = found.contents.backups.filter(({ id }) => volumes.some(({ backup }) => backup === id));
    await this.space.during([...services.map(({ backup }) => backup), ...parts], cancel, (signal) =>
      this.drills.run(caller.project, services.length > 1, async (name, sandbox) => {
        const actor = sandbox.project === caller.project ? caller : daemonIn(sandbox.project, signal);
        const names = new Map(services.map(({ backup }, index) => [backup.name, services.length === 1 ? name : `${name}-${index}`]));
        const place = { project: caller.project, network: sandbox.network, names };
        const work = { progress, signal, warn: () => undefined, onOmission: (text: string) => void notes.push(text) };
        const copies = await this.createCopies(actor, found, services, place, work);
        const untested = await bootCopies(copies, ({ instance, original }, ending) => {
          progress.say(`Starting a copy of ${original.name}`);
          return this.boots.boot(actor, instance, Number(timeout || BOOT_SECONDS) * 1000, signal, ending);
        });
        signal.throwIfAborted();
        notes.push(...untested);
      }),
    );
    return notes.join('. ');
  }

  /** @returns Those to start: a service that was stopped in a running stack is only restored. */
  private async createCopies(
    caller: Caller,
    found: FoundBackup,
    services: readonly FoundBackup[],
    place: TrialPlace,
    work: RestoreWork,
  ): Promise<TrialCopy[]> {
    const written = found.backup.stack === undefined ? {} : (await readDefinition(found, work.signal)).written;
    const restored = services.length > 1 ? new Map<string, Place>() : undefined;
    const copies: TrialCopy[] = [];
    for (const service of services) {
      const { backup } = service;
      const name = place.names.get(backup.name) ?? '';
      const original = await describedInstance(service, work.signal);
      const trial = this.store.readNow((view) => asTrial(view, place, original, backup));
      const pool = this.restores.sparePool(place.project, backup);
      await this.restores.createInstance(caller, service, { name, pool }, work, { trial, restored });
      const instance = await this.store.read((view) => getInstance(view, caller.project, name));
      const hasData = volumeDisks(instance.devices).some(([, disk]) => !isTrue(disk['readonly']));
      const runsOnce = written[urlOfMark(instance.config[APPLY_KEYS.set])]?.runsOnce === true;
      copies.push({ instance, original, runsOnce, isDecisive: hasData || backup.id === found.backup.id });
    }
    const hasRun = ({ original }: TrialCopy): boolean => original.config.container.config['volatile.last_state.power'] === 'RUNNING';
    return copies.filter((copy) => hasRun(copy) || copy.runsOnce || copy.original.name === found.backup.name || !copies.some(hasRun));
  }
}
