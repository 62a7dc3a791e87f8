import { Inject, Injectable } from '@nestjs/common';
import { conflict } from '@incus/base/fault.js';
import type { RepositoryBackup } from '@incus/api/storage/backup-repository.js';
import { keepRulesOf } from '@incus/api/values/keep-policy.js';
import { listBackupJobs } from '@incus/db/repositories/backups/backup-jobs.repository.js';
import { shortBackupId } from '@incus/db/repositories/backups/backup-records.repository.js';
import { changeIncomplete, findBackupRepository } from '@incus/db/repositories/backups/backup-repositories.repository.js';
import { listSeriesHolders, type SeriesKey } from '@incus/db/repositories/backups/backup-series.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { listSnapshots } from '@incus/drivers/restic/restic-snapshots.js';
import { expiredSnapshots, forgetSnapshots, prune } from '@incus/drivers/restic/restic-upkeep.js';
import { StoreOf } from '../../../core/store.port.js';
import { BACKUP_TAG, DEEP_TAG, deepArchives, IMAGE_TAG, imageSnapshotOf, PROTECTION_TAG } from '../core/backup-labels.js';
import { dropRecords, stepJobBack } from '../core/backup-records.js';
import { knownContents, knownDrafts } from '../core/repository-contents.js';
import { holdersOf } from '../core/series.js';
import type { WorkOrder } from '../core/work-order.js';
import { listJobPlans } from '../jobs/job-plans.js';
import { refuseDuringRecovery } from '../server/recovery-pause.js';
import { ServerBackups } from '../server/server-backups.js';
import { expiredAmong } from './expiry.js';
import { isFromFuture } from '@incus/base/clock.js';
import { type TrustedClock, TrustedClockOf } from '../../../core/member/trusted-clock.js';
import { instancesOfSet, placesOfSet } from '../core/set-members.js';
import { retentionIn, unkeptAmong } from './retention.js';

type Order = Pick<WorkOrder, 'repository' | 'restic' | 'signal'>;

/** A draft of a different server is left alone for so long: its backup may be under way. */
const FOREIGN_DRAFT_MS = 7 * 86_400_000;

class NewProtection extends Error {}

const keyOf = ({ kind, id }: SeriesKey): string => `${kind}/${id}`;

/** Removes the backups that `backups.keep` does not keep, and frees their space. Those of objects that are gone stay, except in a stack. */
@Injectable()
export class RepositoryPruner {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(ServerBackups) private readonly server: ServerBackups,
    @TrustedClockOf private readonly trustedClock: TrustedClock,
  ) {}

  /** @returns The backups that it has removed. */
  async prune(order: WorkOrder): Promise<RepositoryBackup[]> {
    const { repository, restic, progress, signal } = order;
    await this.requirePrunable(order);
    const run = { signal, onLocked: progress.onLocked };
    progress.say('Removing expired backups');
    const { incomplete = [] } = this.store.readNow((view) => findBackupRepository(view, repository.name)) ?? {};
    await forgetSnapshots(restic, incomplete, run);
    if (incomplete.length > 0)
      await this.store.transaction(async (tx) =>
        changeIncomplete(tx, repository.name, (ids) => ids.filter((id) => !incomplete.includes(id))),
      );
    const expired = await this.forgetExpired(order);
    progress.say('Freeing space');
    await prune(restic, run);
    return expired;
  }

  /** What a prune would remove now. @throws Fault as the prune would */
  async expired(order: Order): Promise<RepositoryBackup[]> {
    await this.requirePrunable(order);
    return this.expiredIn((await knownContents(order.restic, order.repository, order.signal)).backups, order);
  }

  /** The wait for the exclusive lock may take hours, and a backup can be protected during it. Then it starts over. */
  private async forgetExpired(order: WorkOrder): Promise<RepositoryBackup[]> {
    const { repository, restic, progress, signal } = order;
    // Images and the archives of long paths are stored after their backup, so they are listed before it.
    const additions = await listSnapshots(restic, [IMAGE_TAG, DEEP_TAG], signal);
    const { snapshots, backups, usable } = await knownContents(restic, repository, signal);
    const expired = await this.expiredIn(backups, order);
    const ids = new Set(expired.map(({ id }) => id));
    await dropRecords(this.store, repository.id, [...ids]);
    // The last backup of a detached volume goes with its set.
    const last = new Set(this.store.readNow(listBackupJobs).map(({ backup = '' }) => shortBackupId(backup)));
    for (const { id, series } of expired.filter((one) => last.has(shortBackupId(one.id)))) {
      const previous = usable.findLast((one) => one.series === series && !ids.has(one.id));
      await stepJobBack(this.store, repository.id, id, previous);
    }
    const keptSets = new Set(backups.filter(({ id }) => !ids.has(id)).map(({ set }) => set));
    const keptArchives = new Set(deepArchives(snapshots.filter(({ id }) => !ids.has(id))).values());
    const unused = additions
      .filter((one) => (one.tags.includes(DEEP_TAG) ? !keptArchives.has(one.id) : !keptSets.has(imageSnapshotOf(one).set)))
      .map(({ id }) => id);
    const known = new Set(snapshots.map(({ id }) => id));
    const prepare = async () => {
      const marks = ids.size === 0 ? [] : await listSnapshots(restic, [PROTECTION_TAG], signal);
      if (marks.some(({ id }) => !known.has(id))) throw new NewProtection();
      return {};
    };
    try {
      await forgetSnapshots(restic, [...ids, ...unused, ...(await this.spentDrafts(backups, order))], {
        signal,
        onLocked: progress.onLocked,
        prepare,
      });
      return expired;
    } catch (error) {
      if (error instanceof NewProtection) return this.forgetExpired(order);
      throw error;
    }
  }

  private async requirePrunable({ repository, restic }: Order): Promise<void> {
    await this.store.read((view) => refuseDuringRecovery(view, 'This server cannot prune'));
    // The rules would keep a damaged backup in place of a sound one.
    if (repository.damage !== undefined)
      throw conflict(`${restic.shown} is damaged. Run "incus backup verify ${repository.name} --repair" first`);
    if (this.trustedClock.jumpMs() !== 0)
      throw conflict('Cannot prune while the clock of this server is distrusted. See "incus cluster health"');
  }

  private async expiredIn(backups: readonly RepositoryBackup[], { repository, restic, signal }: Order): Promise<RepositoryBackup[]> {
    const retention = await this.store.read((view) => retentionIn(view, repository.name, backups));
    const ofServer = [repository.config['server.keep'] ?? '', [this.server.series()]] as const;
    const present = new Set(backups.map(({ series }) => series));
    const nowMs = this.trustedClock.confirmedMs();
    const future = backups.filter(({ created_at: time }) => isFromFuture(Date.parse(time), nowMs));
    const unkept: string[][] = [];
    for (const [policy, series] of [ofServer, ...retention.byPolicy]) {
      const [rules, hosts] = [keepRulesOf(policy), series.filter((host) => present.has(host))];
      // Backups from the future would take the places of the real ones, so each gets a place of its own.
      const extraOf = (host: string): number => future.filter((backup) => backup.series === host).length;
      for (const extra of rules.length > 0 ? new Set(hosts.map(extraOf)) : []) {
        const widened = rules.map(({ unit, count }) => ({ unit, count: count + extra }));
        unkept.push(
          await expiredSnapshots(
            restic,
            { hosts: hosts.filter((host) => extraOf(host) === extra), tag: BACKUP_TAG, rules: widened },
            signal,
          ),
        );
      }
    }
    return expiredAmong(backups, unkeptAmong(backups, new Set(unkept.flat()), retention), retention.unruled);
  }

  /** All but those that the next pass of a running or failed job can still build on. */
  private async spentDrafts(backups: readonly RepositoryBackup[], { repository, restic, signal }: Order): Promise<string[]> {
    const drafts = await knownDrafts(restic, signal);
    const latest = new Map(backups.map(({ series, created_at: time }) => [series, time]));
    const unfinished = await this.store.read((view) => {
      const keys = listJobPlans(view).flatMap(({ repositoryName, state, subject }) => {
        if (repositoryName !== repository.name || !subject || !state || (state.runnerId === null && state.error === '')) return [];
        const volumes = subject.kind === 'instance' ? placesOfSet(view, subject.instance).volumes : [];
        const services = subject.kind === 'instance' ? instancesOfSet(view, subject.instance) : [];
        return [
          keyOf(subject),
          ...services.map(({ id }) => keyOf({ kind: 'instance', id })),
          ...volumes.map(({ volume }) => keyOf({ kind: 'volume', id: volume.id })),
        ];
      });
      return new Set(
        [...holdersOf(listSeriesHolders(view), backups)].flatMap(([series, holder]) => (keys.includes(keyOf(holder)) ? series : [])),
      );
    });
    const newestMs = Date.parse(backups.at(-1)?.created_at ?? '');
    // A host path has no job of its own.
    const isInUse = (series: string): boolean => (series.endsWith('@host') ? unfinished.size > 0 : unfinished.has(series));
    const isSpent = ({ host, time, tags }: (typeof drafts)[number]): boolean =>
      time < (latest.get(host) ?? '') ||
      (restic.tags.every((tag) => tags.includes(tag)) ? !isInUse(host) : newestMs - Date.parse(time) > FOREIGN_DRAFT_MS);
    return drafts.filter(isSpent).map(({ id }) => id);
  }
}
