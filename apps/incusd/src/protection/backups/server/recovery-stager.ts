import { join } from 'node:path';
import { Inject, Injectable } from '@nestjs/common';
import { conflict, invalid } from '@incus/base/fault.js';
import type { BackupRecoveryPost, RecoveryNotices } from '@incus/api/storage/backup-recovery.js';
import { quote } from '@incus/api/values/go-text.js';
import { ifPresent } from '@incus/drivers/host/files/if-present.js';
import { restoreVolume } from '@incus/drivers/restic/restore-volume.js';
import { mkdir, open, readdir, rename, rm } from '@incus/drivers/host/lanes/files.js';
import type { Caller } from '../../../core/access/caller.js';
import { Settings } from '../../../core/config/settings.js';
import type { Operation } from '../../../core/operations/operation.js';
import { OperationsService } from '../../../core/operations/operations.service.js';
import { BackupCatalog } from '../core/backup-catalog.js';
import { progressOf } from '../core/work-order.js';
import { stagedFolder } from './server-files.js';
import { Successor } from './successor.js';

/** Puts a backup of the server where the next start of the daemon finds it: whole, or not at all. */
@Injectable()
export class RecoveryStager {
  private isBusy = false;

  constructor(
    @Settings private readonly settings: Settings,
    @Inject(OperationsService) private readonly operations: OperationsService,
    @Inject(BackupCatalog) private readonly catalog: BackupCatalog,
    @Inject(Successor) private readonly successor: Successor,
  ) {}

  async begin(caller: Caller, post: BackupRecoveryPost): Promise<Operation> {
    this.successor.requireEmpty();
    const { repository, restic, contents, backup } = await this.catalog.find(caller, post.repository, post.backup);
    if (backup.type !== 'server') throw invalid(`Backup ${quote(post.backup)} is not a backup of the server`);
    const isLatest = contents.backups.findLast(({ series }) => series === backup.series)?.id === backup.id;
    const succession = { as: post.member, until: post.until ?? undefined, repository, isLatest, continues: post.continues === true };
    return this.operations.begin(caller, {
      description: 'Preparing the recovery of lost servers',
      project: '',
      cancellable: true,
      run: (operation, signal) =>
        this.stage(async (directory) => {
          await restoreVolume(restic, { snapshot: backup.id, directory, signal, onProgress: progressOf(operation).step('Restoring') });
          const notices = await this.successor.prepare(caller, directory, succession);
          signal.throwIfAborted();
          operation.updateMetadata({ notices } satisfies RecoveryNotices);
        }),
    });
  }

  private async stage(fill: (directory: string) => Promise<void>): Promise<void> {
    if (this.isBusy) throw conflict('A recovery is being prepared already');
    this.isBusy = true;
    const staged = stagedFolder(this.settings.paths);
    const directory = `${staged}.tmp`;
    const clear = (): Promise<void> => rm(directory, { recursive: true, force: true });
    try {
      await clear();
      // A restart after a failed attempt must not apply the choice that it was to replace.
      await ifPresent(rename(staged, directory));
      await clear();
      await mkdir(directory, { mode: 0o700 });
      await fill(directory);
      for (const name of [...(await readdir(directory)), '.']) await sync(join(directory, name));
      await rename(directory, staged);
      await sync(this.settings.paths.databases);
    } finally {
      await clear().finally(() => (this.isBusy = false));
    }
  }
}

async function sync(path: string): Promise<void> {
  const handle = await open(path);
  try {
    await handle.sync();
  } finally {
    await handle.close();
  }
}
