import { isComplete } from '@incus/api/storage/backup-runs.js';
import { Inject, Injectable } from '@nestjs/common';
import { conflict, Fault } from '@incus/base/fault.js';
import type { BackupService, RepositoryBackup } from '@incus/api/storage/backup-repository.js';
import {
  changeIncomplete,
  findBackupRepository,
  setRepositoryDamage,
} from '@incus/db/repositories/backups/backup-repositories.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { mayLackDeepFiles } from '@incus/drivers/restic/deep-files.js';
import { isReadable } from '@incus/drivers/restic/restore-volume.js';
import { IncompleteSnapshot, type SavedSnapshot } from '@incus/drivers/restic/save-files.js';
import { clock } from '../../../core/clock.js';
import { StoreOf } from '../../../core/store.port.js';
import { backupOf } from '../core/backup-labels.js';
import { listContents, partsOfSet } from '../core/repository-contents.js';
import { holdersOf } from '../core/series.js';
import { findSubject, shownName, type Subject, type AnySubject } from '../core/subjects.js';
import type { BackupOrder, WorkOrder } from '../core/work-order.js';
import { ServerBackups } from '../server/server-backups.js';
import { seriesFor } from './series-names.js';
import { SetBackups } from './set-backups.js';
import { type Member, planSet } from './set-plan.js';
import { forgetSnapshots } from '@incus/drivers/restic/restic-upkeep.js';
import type { SnapshotLabels } from '@incus/drivers/restic/restic-snapshots.js';
import { invariant } from '@incus/base/invariant.js';
import { ensureBackupJob, updateBackupJob } from '@incus/db/repositories/backups/backup-jobs.repository.js';
import { insertBackupRecord } from '@incus/db/repositories/backups/backup-records.repository.js';
import { listSeriesHolders, noteBackupOfSeries } from '@incus/db/repositories/backups/backup-series.repository.js';
import { pastMs } from '@incus/base/clock.js';
import { type Lack, lackText } from './lacks.js';
import { BucketBackups } from './bucket-backups.js';
import { HostMembers } from './host-members.js';
import { ImageBackups } from './image-backups.js';
import { findInstanceById, type InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import { keepSeriesInStack } from '@incus/db/repositories/stacks/stack-series.repository.js';
import { findStack, isBetweenVersions } from '@incus/db/repositories/stacks/stacks.repository.js';
import { STACK_SET_PREFIX } from '@incus/api/server/stack.js';
import { quote } from '@incus/api/values/go-text.js';
import { stackNameOf } from '../../../projects/stacks/stack-services.js';

const DISCARD_MS = 20_000;

/** A backup that the repository has. */
interface Made {
  readonly backup: RepositoryBackup;
  /** Undefined: the control plane, or a path of the host. */
  readonly subject: Pick<AnySubject, 'kind' | 'id'> | undefined;
  /** The files and services that it lacks. The status shows them until the next backup. */
  readonly omission: string;
  /** The images that it lacks. Its data is complete without them. */
  readonly lackingImages?: readonly string[];
  /** The volumes and paths that it lacks. */
  readonly lacks?: readonly Lack[];
  readonly archive?: string | undefined;
}

/** Makes one backup, with those of its set, and records them. A subject that is undefined is the control plane. */
@Injectable()
export class BackupMaker {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(HostMembers) private readonly hostMembers: HostMembers,
    @Inject(SetBackups) private readonly sets: SetBackups,
    @Inject(ServerBackups) private readonly server: ServerBackups,
    @Inject(BucketBackups) private readonly buckets: BucketBackups,
    @Inject(ImageBackups) private readonly images: ImageBackups,
  ) {}

  /** @returns With a sentence on each piece of data that the backup lacks. */
  async make(
    subject: AnySubject | undefined,
    order: BackupOrder,
    warn: (text: string) => void,
  ): Promise<{ readonly backup: RepositoryBackup; readonly lacking: string[] }> {
    const beganAt = clock.timestamp();
    const made = await this.save(subject, order).catch(async (error: unknown) => {
      if (error instanceof IncompleteSnapshot) await this.discard([error.id], order);
      throw error;
    });
    // A verification may have found damage during this backup.
    if (this.store.readNow((view) => findBackupRepository(view, order.repository.name))?.damage !== undefined)
      for (const one of made) await this.prove(one, order);
    const backup = await this.record(made, beganAt, order);
    for (const text of made.flatMap(({ lackingImages = [] }) => lackingImages)) warn(text);
    return { backup, lacking: made.flatMap(({ omission, lacks = [] }) => [omission, ...lacks.map(lackText)]).filter(Boolean) };
  }

  /** An interrupted run may have stored its backup, and only failed to say so. @returns That backup, which is then recorded. */
  async findSince(subject: AnySubject | undefined, sinceMs: number, order: WorkOrder): Promise<RepositoryBackup | undefined> {
    const { backups, usable } = await listContents(order.restic, order.repository, order.signal);
    const holders = holdersOf(this.store.readNow(listSeriesHolders), backups);
    const isOwn = ({ series }: RepositoryBackup): boolean =>
      subject === undefined
        ? series === this.server.series()
        : holders.get(series)?.id === subject.id && holders.get(series)?.kind === subject.kind;
    const main = usable.findLast((one) => isOwn(one) && isComplete(one) && (pastMs(one.created_at, clock.nowMs()) ?? 0) >= sinceMs);
    // Only a new backup can tell whether the user has excluded what this one has left out.
    if (main === undefined || main.left_out?.length) return undefined;
    const parts = usable.filter(({ id }) => partsOfSet(main).includes(id));
    // The run may have ended between a backup and the archive of its long paths.
    for (const { id } of [...parts, main]) if (await mayLackDeepFiles(order.restic, id, order.signal)) return undefined;
    const made = [...parts, main].map((backup) => ({ backup, subject: holders.get(backup.series), omission: '' }));
    return this.record(made, main.created_at, order);
  }

  private async save(subject: AnySubject | undefined, order: BackupOrder): Promise<Made[]> {
    if (subject === undefined) return this.saveServer(order);
    if (subject.kind !== 'bucket') return this.saveSet(subject, order);
    return [{ backup: rendered(await this.buckets.save(subject, order)), subject, omission: '' }];
  }

  private async saveServer(order: BackupOrder): Promise<Made[]> {
    const time = clock.timestamp();
    const labels = this.server.labels();
    return [{ backup: rendered({ ...(await this.server.save(order)), labels, time }), subject: undefined, omission: '' }];
  }

  private async saveSet(subject: Subject, order: BackupOrder): Promise<Made[]> {
    if (subject.kind === 'instance') this.requireOneVersion(subject.instance);
    const plan = this.store.readNow((view) => planSet(view, findSubject(view, subject) ?? subject, order));
    const withSeries = async (planned: readonly Omit<Member, 'series'>[]): Promise<Member[]> => {
      const members: Member[] = [];
      for (const member of planned) members.push({ ...member, series: await seriesFor(this.store, member, order) });
      return members;
    };
    const onHost = await this.hostMembers.of(subject, plan.paths, order);
    const whole = {
      members: [...onHost.members, ...(await withSeries(plan.members))],
      leftOut: [...plan.leftOut, ...onHost.lacks.map(({ name }) => name)],
      stack: plan.stack && { ...plan.stack, companions: await withSeries(plan.stack.companions) },
    };
    const stored = await this.sets.save(whole, order, (ids) => this.discard(ids, order));
    const main = stored.at(-1);
    const lacking = main && plan.stack ? await this.images.save(rendered(main), plan.stack.images, order) : [];
    return stored.map((one) => ({
      backup: rendered(one),
      archive: one.archive,
      subject: one.member.host ? undefined : one.member.subject,
      omission: one.omission ?? '',
      ...(one === main && { lackingImages: lacking, lacks: [...plan.lacks, ...onHost.lacks] }),
    }));
  }

  /** The data of a failed version must not become the newest backup, which a restore takes by default. */
  private requireOneVersion(instance: InstanceRecord): void {
    const stack = this.store.readNow((view) => {
      const set = stackNameOf(view, instance);
      return set === undefined ? undefined : findStack(view, instance.project, set);
    });
    if (stack === undefined || !isBetweenVersions(stack)) return;
    const name = stack.name.slice(STACK_SET_PREFIX.length);
    throw conflict(
      `No backup was made, because an update or a rollback of stack ${quote(name)} has not ended. If it stays INTERRUPTED, run "incus stack rollback ${name}"`,
    );
  }

  /** The claim of the last one records how its job has ended. @returns That one. */
  private async record(made: readonly Made[], beganAt: string, { repository }: WorkOrder): Promise<RepositoryBackup> {
    const main = made.at(-1);
    invariant(main !== undefined, 'a set has a member');
    await this.store.transaction(async (tx) => {
      for (const { backup, subject, omission, lackingImages = [] } of made) {
        insertBackupRecord(tx, repository.id, backup.series, {
          backup: backup.id,
          subject: shownName(backup),
          createdAt: backup.created_at,
        });
        if (subject === undefined) continue;
        noteBackupOfSeries(tx, subject, [omission, ...lackingImages].filter(Boolean).join('. '));
        const job = ensureBackupJob(tx, { repositoryId: repository.id, kind: subject.kind, objectId: subject.id }, beganAt);
        const success = backup === main.backup ? {} : { coveredUntil: beganAt, succeededAt: beganAt, failedAt: null, error: '' };
        if (job) updateBackupJob(tx, { ...job, backup: backup.id, ...success });
        const instance = subject.kind === 'instance' ? findInstanceById(tx, subject.id) : undefined;
        if (instance !== undefined) keepSeriesInStack(tx, instance);
      }
    });
    const idOf = (series: string): string => made.find(({ backup }) => backup.series === series)?.backup.id ?? '';
    const { stack } = main.backup;
    const serviceOf = ({ name }: BackupService): BackupService => ({
      name,
      backup: made.find(({ backup }) => backup.stack && backup.name === name)?.backup.id ?? '',
    });
    return {
      ...main.backup,
      ...(stack && { stack: { ...stack, services: stack.services.map(serviceOf) } }),
      volumes: (main.backup.volumes ?? []).map((volume) => ({ ...volume, backup: idOf(volume.series) })),
    };
  }

  /** Removing them needs the repository's exclusive lock. If that is not to be had soon, the next prune does it. */
  private async discard(ids: readonly string[], { repository, restic }: BackupOrder): Promise<void> {
    if (ids.length === 0) return;
    const change = (how: (known: readonly string[]) => readonly string[]): Promise<void> =>
      this.store.transaction(async (tx) => changeIncomplete(tx, repository.name, how));
    await change((known) => [...known, ...ids]);
    const [removal] = await Promise.allSettled([forgetSnapshots(restic, ids, { signal: AbortSignal.timeout(DISCARD_MS) })]);
    if (removal.status === 'fulfilled') await change((known) => known.filter((id) => !ids.includes(id)));
  }

  /** restic does not store again what its index has, so a new backup may consist of damaged data. */
  private async prove({ backup: { id }, archive }: Made, { repository, restic, progress, signal }: BackupOrder): Promise<void> {
    progress.say('Reading the backup back, because the repository is damaged');
    if ((await isReadable(restic, id, signal)) && (archive === undefined || (await isReadable(restic, archive, signal)))) return;
    await this.store.transaction(async (tx) => {
      const damage = findBackupRepository(tx, repository.name)?.damage;
      if (damage !== undefined) setRepositoryDamage(tx, repository.id, { ...damage, backups: [...damage.backups, id] });
    });
    throw new Fault('internal', `The new backup cannot be read. Run "incus backup verify ${repository.name} --repair"`);
  }
}

function rendered({ labels, ...saved }: SavedSnapshot & { readonly labels: SnapshotLabels; readonly time: string }): RepositoryBackup {
  const backup = backupOf({ ...saved, ...labels });
  invariant(backup !== undefined, 'the labels of a backup describe it');
  return backup;
}
