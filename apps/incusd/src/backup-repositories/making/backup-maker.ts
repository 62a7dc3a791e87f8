import { Inject, Injectable } from '@nestjs/common';
import { Fault } from '@incus/base/fault.js';
import type { RepositoryBackup } from '@incus/api/storage/backup-repository.js';
import {
  changeIncomplete,
  findBackupRepository,
  setRepositoryDamage,
} from '@incus/db/repositories/backups/backup-repositories.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { isReadable } from '@incus/drivers/restic/restore-volume.js';
import { IncompleteSnapshot, type SavedSnapshot } from '@incus/drivers/restic/save-files.js';
import { clock } from '../../clock.js';
import { type ThisMember, ThisMemberOf } from '../../member/this-member.js';
import { StoreOf } from '../../store.port.js';
import { hasDisk, SERVER_NAME, seriesOf, type Subject } from '../core/subjects.js';
import type { BackupOrder } from '../core/work-order.js';
import { ServerBackups } from '../server/server-backups.js';
import { DiskBackups } from './disk-backups.js';
import { FileBackups } from './file-backups.js';
import { forgetSnapshots } from '@incus/drivers/restic/restic-upkeep.js';

const DISCARD_MS = 20_000;

/** Makes one backup. A subject that is undefined is the control plane. */
@Injectable()
export class BackupMaker {
  constructor(
    @StoreOf private readonly store: Store,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @Inject(FileBackups) private readonly files: FileBackups,
    @Inject(DiskBackups) private readonly disks: DiskBackups,
    @Inject(ServerBackups) private readonly server: ServerBackups,
  ) {}

  series(subject: Subject | undefined): string {
    return subject === undefined ? this.server.series() : seriesOf(subject);
  }

  async make(subject: Subject | undefined, order: BackupOrder): Promise<RepositoryBackup> {
    const createdAt = clock.timestamp();
    const { name: repository } = order.repository;
    const saving = subject === undefined ? this.server.save(order) : (hasDisk(subject) ? this.disks : this.files).save(subject, order);
    const saved = await saving.catch(async (error: unknown) => {
      if (error instanceof IncompleteSnapshot) await this.discard(error.id, order);
      throw error;
    });
    // A verification may have found damage during this backup.
    if (this.store.readNow((view) => findBackupRepository(view, repository))?.damage !== undefined) await this.prove(saved, order);
    const { type, project, name, pool } = subject ?? SERVER_NAME;
    return {
      id: saved.id,
      type,
      project,
      name,
      pool,
      series: this.series(subject),
      location: this.thisMember.name,
      created_at: createdAt,
      size: saved.size,
      added: saved.added,
    };
  }

  /** Removing it needs the repository's exclusive lock. If that is not to be had soon, the next prune does it. */
  private async discard(id: string, { repository, restic }: BackupOrder): Promise<void> {
    const change = (how: (ids: readonly string[]) => readonly string[]): Promise<void> =>
      this.store.transaction(async (tx) => changeIncomplete(tx, repository.name, how));
    await change((ids) => [...ids, id]);
    const [removal] = await Promise.allSettled([forgetSnapshots(restic, [id], { signal: AbortSignal.timeout(DISCARD_MS) })]);
    if (removal.status === 'fulfilled') await change((ids) => ids.filter((other) => other !== id));
  }

  /** restic does not store again what its index has, so a new backup may consist of damaged data. */
  private async prove({ id }: SavedSnapshot, { repository, restic, progress, signal }: BackupOrder): Promise<void> {
    progress.say('Reading the backup back, because the repository is damaged');
    if (await isReadable(restic, id, signal)) return;
    await this.store.transaction(async (tx) => {
      const damage = findBackupRepository(tx, repository.name)?.damage;
      if (damage !== undefined) setRepositoryDamage(tx, repository.id, { ...damage, backups: [...damage.backups, id] });
    });
    throw new Fault('internal', `The new backup cannot be read. Run "incus backup verify ${repository.name} --repair"`);
  }
}
