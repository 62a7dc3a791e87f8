import { Inject, Injectable } from '@nestjs/common';
import { notFound, publicMessageOf } from '@incus/base/fault.js';
import type { BackupCheck, BackupRepositoryVerifyPost } from '@incus/api/storage/backup-repository.js';
import { quote } from '@incus/api/values/go-text.js';
import {
  findBackupRepository,
  type RepositoryDamage,
  setRepositoryDamage,
} from '@incus/db/repositories/backups/backup-repositories.repository.js';
import type { Store } from '@incus/db/store/store.js';
import {
  checkRepository,
  clearUnreadableSnapshots,
  type Damage,
  type DataPart,
  dropDamagedData,
  forgetSnapshots,
  salvage,
} from '@incus/drivers/restic/restic-upkeep.js';
import { listSnapshots } from '@incus/drivers/restic/restic-snapshots.js';
import { isReadable } from '@incus/drivers/restic/restore-volume.js';
import type { Caller } from '../../../core/access/caller.js';
import { StoreOf } from '../../../core/store.port.js';
import { dropRecords } from '../core/backup-records.js';
import { knownContents, knownDrafts } from '../core/repository-contents.js';
import { checkRecords } from './record-checks.js';
import { BACKUP_TAG, DAMAGED_TAG, DEEP_TAG, deepArchives } from '../core/backup-labels.js';
import { shownName } from '../core/subjects.js';
import type { WorkOrder } from '../core/work-order.js';
import { TrialRestores } from '../restoring/trial-restores.js';
import { SourceChecks } from './source-checks.js';
import { Findings } from '../jobs/job-claims.js';
import { listBackupJobs, updateBackupJob } from '@incus/db/repositories/backups/backup-jobs.repository.js';
import { listImageSnapshots } from '../core/stored-images.js';

export interface Verification extends BackupRepositoryVerifyPost {
  /** Default: all data is read. */
  readonly parts?: readonly DataPart[] | undefined;
}

type Report = (check: BackupCheck) => void;

/** Proves that the backups of a repository can be restored. */
@Injectable()
export class RepositoryVerifier {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(SourceChecks) private readonly sources: SourceChecks,
    @Inject(TrialRestores) private readonly trials: TrialRestores,
  ) {}

  /** @param show Gets the checks at the end, also when that is a failure. @throws Fault when a check fails */
  async verify(post: Verification, order: WorkOrder, show: (checks: readonly BackupCheck[]) => void): Promise<void> {
    const checks: BackupCheck[] = [];
    const report: Report = (check) => void checks.push(check);
    try {
      // First, so that a wrong name is refused before all data is read.
      if (post.restore && order.caller !== undefined) await this.tryRestores(order.caller, post.name, order, report);
      await this.checkData(post, order, report);
      checks.push(...(await checkRecords(this.store, order, post.repair)));
      // It reads whole disks, so once for each round of the parts.
      if (post.parts?.some(({ number }) => number === 1) ?? true) checks.push(...(await this.sources.checkAll(order)));
    } finally {
      show(checks);
    }
    const failed = checks.filter(({ error }) => error !== '');
    if (failed[0] !== undefined)
      throw new Findings(`${failed.length} of ${checks.length} checks failed, first ${failed[0].subject}: ${failed[0].error}`);
  }

  private async checkData({ repair: repairs, parts }: Verification, order: WorkOrder, report: Report): Promise<void> {
    const { repository, restic, progress, signal } = order;
    const showShare = progress.step(parts === undefined ? 'Reading all data' : 'Reading a part of the data');
    const run = { signal, onLocked: progress.onLocked, onShare: (share: number) => showShare(share, 1) };
    const common = { kind: 'repository', subject: repository.name } as const;
    const repairAdvice = `. Run "incus backup verify ${repository.name} --repair"`;
    // A sound part does not prove that known damage is gone.
    if (parts !== undefined && repository.damage !== undefined)
      return report({ ...common, error: `${repository.damage.text}${repairAdvice}`, note: '' });
    progress.say('Checking the repository');
    // A backup with a newer layout stops a repair before its first change.
    if (repairs) await knownContents(restic, repository, signal);
    let damage: Damage | undefined;
    for (const part of parts ?? [undefined]) damage ??= await checkRepository(restic, { ...run, part });
    let note = '';
    let blocking: string[] = [];
    if (damage !== undefined) {
      // Recorded before the long search below, so that new backups are read back during it.
      await this.record(order, { text: damage.text, backups: [] });
      if (repairs) {
        blocking = await clearUnreadableSnapshots(restic, signal);
        await dropDamagedData(restic, damage, run);
      }
      const lost = await this.unreadable(damage, order, repairs, report);
      if (repairs) {
        const drafts = await knownDrafts(restic, signal);
        await forgetSnapshots(
          restic,
          drafts.map(({ id }) => id),
          run,
        );
        await forgetSnapshots(restic, await unreadableImages(order, report), run);
        await dropRecords(this.store, repository.id, lost);
        await salvage(restic, lost, { from: BACKUP_TAG, to: DAMAGED_TAG }, run);
        await forgetSnapshots(restic, await unreadableArchives(order), run);
        note = `Repaired: ${damage.text}`;
        damage = await checkRepository(restic, run);
      }
    }
    if (damage === undefined && (repository.damage !== undefined || note !== '')) await this.record(order, undefined);
    const removal =
      blocking.length === 0 ? '' : `. restic cannot remove ${blocking.join(', ')}. Remove that from the repository, and repair again`;
    const advice = repairs ? removal : repairAdvice;
    report({ ...common, error: damage === undefined ? '' : `${damage.text}${advice}`, note });
  }

  /** Reads each backup, and takes those that fail out of the lists. @returns their IDs */
  private async unreadable({ text }: Damage, order: WorkOrder, repairs: boolean, report: Report): Promise<string[]> {
    const { repository, restic, progress, signal } = order;
    const { snapshots, backups } = await knownContents(restic, repository, signal);
    const archives = deepArchives(snapshots);
    const lost: string[] = [];
    for (const [index, backup] of backups.entries()) {
      progress.step('Looking for damaged backups')(index, backups.length);
      const archive = archives.get(backup.id);
      if ((await isReadable(restic, backup.id, signal)) && (archive === undefined || (await isReadable(restic, archive, signal)))) continue;
      lost.push(backup.id);
      const subject = `${shownName(backup)} of ${backup.created_at} (${backup.id.slice(0, 8)})`;
      const removed = { error: '', note: `It cannot be read. What is left of it has the tag ${DAMAGED_TAG} in restic` };
      report({ kind: 'backup', subject, ...(repairs ? removed : { error: 'It cannot be read, and is no longer listed', note: '' }) });
    }
    await this.record(order, { text, backups: lost });
    return lost;
  }

  private async tryRestores(caller: Caller, name: string, order: WorkOrder, report: Report): Promise<void> {
    const { restic, signal } = order;
    const all = await this.trials.latestIn({ ...caller, signal }, order);
    const latest = all.filter(({ backup }) => [(backup.owner ?? backup).name, ''].includes(name));
    if (latest.length === 0)
      throw notFound(`${restic.shown} has no backup of ${name === '' ? 'an instance' : quote(name)} in project ${quote(caller.project)}`);
    for (const found of latest) {
      const outcome = await this.trials.try(caller, found, order).then(
        (note) => ({ error: '', note }),
        (error: unknown) => ({ error: publicMessageOf(error), note: '' }),
      );
      signal.throwIfAborted();
      report({ kind: 'restore', subject: shownName({ ...found.backup, ...found.backup.owner }), ...outcome });
    }
  }

  /** Backups stay on record until the repository is sound: a job may have added one during the search. */
  private record({ repository }: WorkOrder, damage: RepositoryDamage | undefined): Promise<void> {
    return this.store.transaction(async (tx) => {
      const known = findBackupRepository(tx, repository.name)?.damage?.backups ?? [];
      setRepositoryDamage(tx, repository.id, damage && { text: damage.text, backups: [...new Set([...known, ...damage.backups])] });
      for (const job of listBackupJobs(tx))
        if (job.repositoryId === repository.id && job.backup && damage?.backups.some((id) => id.startsWith(job.backup ?? '')))
          updateBackupJob(tx, { ...job, backup: '', error: 'A verification could not read its last backup' });
    });
  }
}

/** Of files with long paths. Their backups are reported as damaged, or are gone. */
async function unreadableArchives({ restic, signal }: WorkOrder): Promise<string[]> {
  const lost: string[] = [];
  for (const { id } of await listSnapshots(restic, [DEEP_TAG], signal)) if (!(await isReadable(restic, id, signal))) lost.push(id);
  return lost;
}

/** @returns The IDs of their snapshots. */
async function unreadableImages({ restic, signal }: WorkOrder, report: Report): Promise<string[]> {
  const lost: string[] = [];
  for (const { id, fingerprint } of await listImageSnapshots(restic, signal)) {
    if (await isReadable(restic, id, signal)) continue;
    lost.push(id);
    const subject = `image ${fingerprint.slice(0, 12)} (${id.slice(0, 8)})`;
    report({ kind: 'backup', subject, error: '', note: 'It cannot be read, and is removed' });
  }
  return lost;
}
