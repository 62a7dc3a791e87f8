import { Inject, Injectable } from '@nestjs/common';
import { invalid, notFound } from '@incus/base/fault.js';
import type { RepositoryBackup } from '@incus/api/storage/backup-repository.js';
import { quote } from '@incus/api/values/go-text.js';
import type { BackupRepositoryRecord } from '@incus/db/repositories/backup-repositories.repository.js';
import type { Store } from '@incus/db/store/store.js';
import type { Restic } from '@incus/drivers/restic/restic.js';
import { listSnapshots } from '@incus/drivers/restic/restic-snapshots.js';
import type { Caller } from '../../access/caller.js';
import { StoreOf } from '../../store.port.js';
import { BACKUP_TAG, backupOf } from './backup-labels.js';
import { isAdministrator, isGiven, mayUseBackup, repositoryFor } from './backup-rights.js';
import { ResticRunner } from './restic-runner.js';

export interface FoundBackup {
  readonly repository: BackupRepositoryRecord;
  readonly restic: Restic;
  readonly backup: RepositoryBackup;
}

export const isDamaged = ({ damage, incomplete = [] }: BackupRepositoryRecord, id: string): boolean =>
  [...(damage?.backups ?? []), ...incomplete].some((known) => id.startsWith(known));

/** Oldest first, also the damaged ones. */
export const allBackups = async (restic: Restic, signal: AbortSignal): Promise<RepositoryBackup[]> =>
  (await listSnapshots(restic, [BACKUP_TAG], signal)).flatMap((snapshot) => backupOf(snapshot) ?? []);

/** The backups that a caller may use. The repository itself is the only catalog, so restic may remove backups without us. */
@Injectable()
export class BackupCatalog {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(ResticRunner) private readonly runner: ResticRunner,
  ) {}

  /** Of all projects, oldest first, without those that a verification could not read. */
  async list(caller: Caller, name: string): Promise<RepositoryBackup[]> {
    const { repository, backups } = await this.usable(caller, name);
    return backups.filter(({ id }) => !isDamaged(repository, id));
  }

  /** @param id Its first 8 or more digits. @throws Fault `not-found`, also for a backup that the caller may not use */
  async find(caller: Caller, name: string, id: string): Promise<FoundBackup> {
    const { backups, ...opened } = await this.usable(caller, name);
    if (!/^[0-9a-f]{8,64}$/.test(id)) throw invalid(`Invalid backup ID ${quote(id)}: use 8 to 64 hexadecimal digits`);
    const [backup, other] = backups.filter((one) => one.id.startsWith(id));
    if (backup === undefined) throw notFound(`Backup ${quote(id)} not found`);
    if (other !== undefined) throw invalid(`Several backups begin with ${quote(id)}. Give more digits`);
    return { ...opened, backup };
  }

  private async usable(caller: Caller, name: string) {
    const repository = await this.store.read((view) => repositoryFor(view, caller, name));
    const restic = await this.runner.of(repository);
    const all = await this.runner.query(caller.signal, () => allBackups(restic, caller.signal));
    const projects = [...new Set(all.map(({ project }) => project))];
    // An administrator also reaches the backups of projects that are gone.
    const open = new Set(this.store.readNow((view) => projects.filter((one) => isAdministrator(caller) || isGiven(view, one, name))));
    return {
      repository,
      restic,
      backups: this.store.readNow((view) => all.filter((backup) => open.has(backup.project) && mayUseBackup(view, caller, backup))),
    };
  }
}
