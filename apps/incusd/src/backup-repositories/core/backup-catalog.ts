import { Inject, Injectable } from '@nestjs/common';
import { invalid, notFound } from '@incus/base/fault.js';
import type { RepositoryBackup } from '@incus/api/storage/backup-repository.js';
import { quote } from '@incus/api/values/go-text.js';
import type { BackupRepositoryRecord } from '@incus/db/repositories/backups/backup-repositories.repository.js';
import type { Store } from '@incus/db/store/store.js';
import type { Restic } from '@incus/drivers/restic/restic.js';
import { listSnapshots, type ResticSnapshot } from '@incus/drivers/restic/restic-snapshots.js';
import type { Caller } from '../../access/caller.js';
import { StoreOf } from '../../store.port.js';
import { BACKUP_TAG, backupOf, requireLayout } from './backup-labels.js';
import { isAdministrator, isGiven, mayUseBackup, repositoryFor } from './backup-rights.js';
import { ResticRunner } from './restic-runner.js';

export interface FoundBackup {
  readonly repository: BackupRepositoryRecord;
  readonly restic: Restic;
  readonly backup: RepositoryBackup;
}

export const isDamaged = ({ damage, incomplete = [] }: BackupRepositoryRecord, id: string): boolean =>
  [...(damage?.backups ?? []), ...incomplete].some((known) => id.startsWith(known));

/** For work that judges, removes or chooses among all snapshots with a tag. Oldest first. @throws NewerFormat if one has a newer layout */
export async function knownSnapshots(restic: Restic, tag: string, signal: AbortSignal): Promise<ResticSnapshot[]> {
  const snapshots = await listSnapshots(restic, [tag], signal);
  snapshots.forEach(requireLayout);
  return snapshots;
}

const backupsOf = (snapshots: readonly ResticSnapshot[]): RepositoryBackup[] => snapshots.flatMap((snapshot) => backupOf(snapshot) ?? []);

/** Oldest first, also the damaged ones. @throws NewerFormat */
export const allBackups = async (restic: Restic, signal: AbortSignal): Promise<RepositoryBackup[]> =>
  backupsOf(await knownSnapshots(restic, BACKUP_TAG, signal));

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

  /** @param id Its first 8 or more digits. @throws Fault `not-found`, also for a backup that the caller may not use; NewerFormat */
  async find(caller: Caller, name: string, id: string): Promise<FoundBackup> {
    const { backups, snapshots, ...opened } = await this.usable(caller, name);
    if (!/^[0-9a-f]{8,64}$/.test(id)) throw invalid(`Invalid backup ID ${quote(id)}: use 8 to 64 hexadecimal digits`);
    const [backup, other] = backups.filter((one) => one.id.startsWith(id));
    if (backup === undefined) throw notFound(`Backup ${quote(id)} not found`);
    if (other !== undefined) throw invalid(`Several backups begin with ${quote(id)}. Give more digits`);
    snapshots.filter((snapshot) => snapshot.id === backup.id).forEach(requireLayout);
    return { ...opened, backup };
  }

  private async usable(caller: Caller, name: string) {
    const repository = await this.store.read((view) => repositoryFor(view, caller, name));
    const restic = await this.runner.of(repository);
    // A backup with a newer layout is listed, and does not block the restore of others.
    const snapshots = await this.runner.query(caller.signal, () => listSnapshots(restic, [BACKUP_TAG], caller.signal));
    const all = backupsOf(snapshots);
    const projects = [...new Set(all.map(({ project }) => project))];
    // An administrator also reaches the backups of projects that are gone.
    const open = new Set(this.store.readNow((view) => projects.filter((one) => isAdministrator(caller) || isGiven(view, one, name))));
    return {
      repository,
      restic,
      snapshots,
      backups: this.store.readNow((view) => all.filter((backup) => open.has(backup.project) && mayUseBackup(view, caller, backup))),
    };
  }
}
