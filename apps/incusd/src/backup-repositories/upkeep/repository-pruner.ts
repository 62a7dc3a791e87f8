import { Inject, Injectable } from '@nestjs/common';
import { conflict } from '@incus/base/fault.js';
import { keepRulesOf } from '@incus/api/values/keep-policy.js';
import type { Store } from '@incus/db/store/store.js';
import { applyRules, forgetSnapshots, prune } from '@incus/drivers/restic/restic-upkeep.js';
import { StoreOf } from '../../store.port.js';
import { knownSnapshots } from '../core/backup-catalog.js';
import { BACKUP_TAG, DRAFT_TAG } from '../core/backup-labels.js';
import { isGiven } from '../core/backup-rights.js';
import { listSubjects } from '../core/subjects.js';
import type { WorkOrder } from '../core/work-order.js';
import { BackupMaker } from '../making/backup-maker.js';
import { refuseDuringRecovery } from '../server/recovery-pause.js';
import { listJobPlans } from '../jobs/job-plans.js';
import { changeIncomplete, findBackupRepository } from '@incus/db/repositories/backups/backup-repositories.repository.js';
import { isFromFuture } from '@incus/base/clock.js';
import { type TrustedClock, TrustedClockOf } from '../../member/trusted-clock.js';

/** Removes the backups that `backups.keep` does not keep, and frees their space. Those of objects that are gone stay. */
@Injectable()
export class RepositoryPruner {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(BackupMaker) private readonly maker: BackupMaker,
    @TrustedClockOf private readonly trustedClock: TrustedClock,
  ) {}

  async prune({ repository, restic, progress, signal }: WorkOrder): Promise<void> {
    await this.store.read((view) => refuseDuringRecovery(view, 'This server cannot prune'));
    // The rules would keep a damaged backup in place of a sound one.
    if (repository.damage !== undefined)
      throw conflict(`${restic.shown} is damaged. Run "incus backup verify ${repository.name} --repair" first`);
    if (this.trustedClock.jumpMs() !== 0)
      throw conflict('Cannot prune while the clock of this server is distrusted. See "incus cluster health"');
    const run = { signal, onLocked: progress.onLocked };
    progress.say('Removing expired backups');
    const { incomplete = [] } = this.store.readNow((view) => findBackupRepository(view, repository.name)) ?? {};
    await forgetSnapshots(restic, incomplete, run);
    if (incomplete.length > 0)
      await this.store.transaction(async (tx) =>
        changeIncomplete(tx, repository.name, (ids) => ids.filter((id) => !incomplete.includes(id))),
      );
    const backups = await knownSnapshots(restic, BACKUP_TAG, signal);
    const latest = new Map(backups.map(({ host, time }) => [host, time]));
    const nowMs = this.trustedClock.confirmedMs();
    const future = backups.filter(({ time }) => isFromFuture(Date.parse(time), nowMs));
    for (const [policy, series] of await this.seriesByPolicy(repository)) {
      const [rules, hosts] = [keepRulesOf(policy), series.filter((host) => latest.has(host))];
      // Backups from the future would take the places of the real ones, so each gets a place of its own.
      const extraOf = (host: string): number => future.filter((backup) => backup.host === host).length;
      for (const extra of rules.length > 0 ? new Set(hosts.map(extraOf)) : []) {
        const widened = rules.map(({ unit, count }) => ({ unit, count: count + extra }));
        await applyRules(restic, { hosts: hosts.filter((host) => extraOf(host) === extra), tag: BACKUP_TAG, rules: widened }, run);
      }
    }
    const drafts = await knownSnapshots(restic, DRAFT_TAG, signal);
    const unfinished = await this.unfinishedSeries(repository.name);
    const spent = drafts.filter(({ host, time }) => !unfinished.has(host) || time < (latest.get(host) ?? ''));
    await forgetSnapshots(
      restic,
      spent.map(({ id }) => id),
      run,
    );
    progress.say('Freeing space');
    await prune(restic, run);
  }

  /** Those whose next pass can still build on a draft. */
  private async unfinishedSeries(name: string): Promise<Set<string>> {
    const plans = (await this.store.read(listJobPlans)).filter(
      ({ repositoryName, state }) => repositoryName === name && state !== undefined && (state.runnerId !== null || state.error !== ''),
    );
    return new Set(plans.map(({ subject }) => this.maker.series(subject)));
  }

  private seriesByPolicy({ name, config }: WorkOrder['repository']): Promise<Map<string, string[]>> {
    return this.store.read((view) => {
      const found = new Map([[config['server.keep'] ?? '', [this.maker.series(undefined)]]]);
      for (const subject of listSubjects(view)) {
        const { 'backups.repository': wanted, 'backups.keep': policy = '' } = subject.config;
        if (wanted === name && isGiven(view, subject.project, name))
          found.set(policy, [...(found.get(policy) ?? []), this.maker.series(subject)]);
      }
      return found;
    });
  }
}
