import { randomBytes } from 'node:crypto';
import { dirname, join } from 'node:path';
import { Inject, Injectable } from '@nestjs/common';
import { OrderedLocks } from '../../core/changes/ordered-locks.js';
import { Settings } from '../../core/config/settings.js';
import { DaemonFolders } from '../core/daemon-folders.js';
import type { ExportPlace } from '../core/export-place.js';
import { isInstanceOwner, type OwnerKey } from '../core/owner-key.js';
import { ifPresent } from '@incus/drivers/host/files/if-present.js';
import { conflict } from '@incus/base/fault.js';
import { lstat, mkdir, open, readdir, rename, rm, rmdir, stat } from '@incus/drivers/host/lanes/files.js';

/** Prefix of temporary files for imports and exports, as in Incus. */
const WORKING_PREFIX = 'incus_backup_';

/**
 * The files of backups: INCUS_DIR/backups/PLACE/BACKUP.
 *
 * 1. A file under its final name is complete: it gets there by a rename within the same file system.
 * 2. A directory is there as long as it holds anything.
 */
@Injectable()
export class ExportFiles {
  private readonly ofInstances = new OrderedLocks('instance exports');
  /** Also of buckets. */
  private readonly ofVolumes = new OrderedLocks('volume exports');

  constructor(
    @Inject(DaemonFolders) private readonly folders: DaemonFolders,
    @Settings private readonly settings: Settings,
  ) {}

  /** For the few small files of a backup that is not stored. It is in memory, so such a backup needs no free disk space. */
  get notesDirectory(): string {
    return this.settings.paths.run;
  }

  /** One at a time for the backups of one owner, and none while all of them move to another volume. */
  exclusive<T>(owner: OwnerKey, work: () => Promise<T>): Promise<T> {
    return (isInstanceOwner(owner) ? this.ofInstances : this.ofVolumes).run(owner, () => this.use(work));
  }

  /** Runs `work`, which reads or writes files of backups, while they stay where they are. */
  use<T>(work: () => Promise<T>): Promise<T> {
    return this.folders.use('backups', work);
  }

  path(place: ExportPlace, backup: string): string {
    return join(this.folder(place), backup);
  }

  /** A path for a temporary file, which the next start removes. */
  working(): string {
    return join(this.folders.path('backups'), `${WORKING_PREFIX}${randomBytes(8).toString('hex')}`);
  }

  /** Moves a complete file to its final name, replacing any orphan. Survives a power cut. */
  async place(file: string, place: ExportPlace, backup: string): Promise<void> {
    const target = this.path(place, backup);
    await sync(file);
    await mkdir(this.folder(place), { recursive: true, mode: 0o700 });
    await rename(file, target);
    await sync(dirname(target));
  }

  async exists(place: ExportPlace, backup: string): Promise<boolean> {
    // Any other failure must not count as missing: the sweeper would delete the backup's record.
    return (await ifPresent(stat(this.path(place, backup))))?.isFile() === true;
  }

  async move(place: ExportPlace, from: string, to: string): Promise<void> {
    await rename(this.path(place, from), this.path(place, to));
    await sync(this.folder(place));
  }

  async remove(place: ExportPlace, backup: string): Promise<void> {
    await rm(this.path(place, backup), { force: true });
    await removeIfEmpty(this.folder(place));
  }

  /** @param directory Below INCUS_DIR/backups. */
  async placesIn(directory: string): Promise<ExportPlace[]> {
    const names = await ifPresent(readdir(join(this.folders.path('backups'), directory)));
    return (names ?? []).map((name) => `${directory}/${name}` as ExportPlace);
  }

  /** Removes all backups of one owner. Safe to repeat. */
  async removeAll(place: ExportPlace): Promise<void> {
    await rm(this.folder(place), { recursive: true, force: true });
  }

  /** Moves the exports of a renamed owner, if it has any. @throws Fault `conflict` if those of a former owner are in that place */
  async follow(from: ExportPlace, to: ExportPlace): Promise<void> {
    if (!(await this.followIfFree(from, to)))
      throw conflict(`Directory "backups/${to}" of the server has the backups of a former object of that name. Move or delete it`);
  }

  /** For recovery: safe to repeat, and in either direction. @returns false if both places have files, which then stay */
  async followIfFree(from: ExportPlace, to: ExportPlace): Promise<boolean> {
    try {
      await lstat(this.folder(from));
      await mkdir(dirname(this.folder(to)), { recursive: true, mode: 0o700 });
      await rename(this.folder(from), this.folder(to));
      await sync(dirname(this.folder(to)));
      return true;
    } catch (error) {
      const { code = '' } = error as NodeJS.ErrnoException;
      if (!['ENOENT', 'ENOTEMPTY', 'EEXIST'].includes(code)) throw error;
      return code === 'ENOENT';
    }
  }

  /** Removes what earlier runs of the daemon were still working on. */
  async clearWorking(): Promise<void> {
    for (const root of [this.folders.path('backups'), this.notesDirectory])
      for (const name of await readdir(root))
        if (name.startsWith(WORKING_PREFIX)) await rm(join(root, name), { recursive: true, force: true });
  }

  private folder(place: ExportPlace): string {
    return join(this.folders.path('backups'), place);
  }
}

async function sync(path: string): Promise<void> {
  const handle = await open(path, 'r');
  try {
    await handle.sync();
  } finally {
    await handle.close();
  }
}

async function removeIfEmpty(folder: string): Promise<void> {
  try {
    await rmdir(folder);
  } catch (error) {
    const { code } = error as NodeJS.ErrnoException;
    if (code !== 'ENOENT' && code !== 'ENOTEMPTY' && code !== 'EEXIST') throw error;
  }
}
