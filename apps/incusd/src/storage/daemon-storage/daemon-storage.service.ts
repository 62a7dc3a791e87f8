import { join } from 'node:path';
import { Inject, Injectable } from '@nestjs/common';
import { Fault, faultFrom } from '@incus/base/fault.js';
import { Undo } from '@incus/base/undo.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { quote } from '@incus/api/values/go-text.js';
import type { LocalStore } from '@incus/db/local/local-store.js';
import { run } from '@incus/drivers/host/programs/process.js';
import { TreeCopier } from '@incus/drivers/storage/trees/tree-copy.js';
import { chmod, chown, lstat, mkdir, readlink, rename, rm, symlink, unlink } from '@incus/drivers/host/lanes/files.js';
import { Log } from '../../core/log.js';
import { LocalStoreOf } from '../../core/store.port.js';
import { type DaemonFolder, DaemonFolders } from '../core/daemon-folders.js';
import { ChangeRunner } from '../../core/changes/change-runner.js';
import { reconciling } from '../../core/changes/record-handler.js';
import { Recovery } from '../../core/changes/recovery.js';
import { contentOf, DaemonStorageTargets, empty, FOLDERS, KEYS, placeOf } from './daemon-storage-targets.js';
/** Directories that the daemon always creates, with their modes. */
const BACKUP_FOLDERS = ['custom', 'instances'];

/**
 * Moves what the daemon keeps (`backups`, `images`) onto custom volumes and back, as `storage.*_volume` say.
 *
 * 1. The configuration decides where the content is. While it moves both places have all of it, and only when the
 *    configuration is stored the old one is emptied.
 * 2. INCUS_DIR/backups and INCUS_DIR/images are the content, or a link to the volume that has it.
 * 3. Both volumes have a journal record during the move. Afterwards the one that the daemon does not use is emptied.
 */
@Injectable()
export class DaemonStorageService {
  private readonly copier = new TreeCopier(undefined);

  constructor(
    @LocalStoreOf private readonly local: LocalStore,
    @Inject(ChangeRunner) private readonly changes: ChangeRunner,
    @Inject(Recovery) private readonly recovery: Recovery,
    @Inject(DaemonFolders) private readonly folders: DaemonFolders,
    @Inject(DaemonStorageTargets) private readonly targets: DaemonStorageTargets,
    @Log private readonly log: Log,
  ) {}

  readonly handler = reconciling<'daemon-storage-move'>(({ volume }) => this.targets.emptyAbandoned(volume));

  /** Checks that the volumes that a configuration adds are usable. @throws Fault */
  async validate(before: Readonly<ConfigMap>, after: Readonly<ConfigMap>): Promise<void> {
    for (const folder of FOLDERS) {
      const key = KEYS[folder];
      const target = after[key] ?? '';
      if (target === '' || target === (before[key] ?? '')) continue;
      try {
        if (FOLDERS.some((other) => other !== folder && after[KEYS[other]] === target))
          throw new Fault('invalid', `Storage volume ${quote(target)} is already used by Incus itself`);
        await this.targets.check(target);
      } catch (error) {
        throw faultFrom(`Failed validation of ${quote(key)}`, error);
      }
    }
  }

  /** Moves the directories whose volume changes, calls `save` to store the configuration, and empties the old locations. */
  async follow(before: Readonly<ConfigMap>, after: Readonly<ConfigMap>, save: () => Promise<void>): Promise<void> {
    const moving = FOLDERS.filter((folder) => (before[KEYS[folder]] ?? '') !== (after[KEYS[folder]] ?? ''));
    const steps = moving.map(
      (folder) =>
        (next: () => Promise<void>): Promise<void> =>
          this.move(folder, before[KEYS[folder]] ?? '', after[KEYS[folder]] ?? '', next),
    );
    await steps.reduceRight<() => Promise<void>>((next, step) => () => step(next), save)();
  }

  /** Call after the pools are mounted. Repairs an interrupted move and creates the standard directories. */
  async start(): Promise<void> {
    await this.prepare(FOLDERS);
    await this.recovery.ofKinds('daemon-storage-move');
  }

  /** For a pool that has become available while the daemon serves requests. */
  async followPool(pool: string): Promise<void> {
    for (const folder of FOLDERS)
      if (this.local.config()[KEYS[folder]]?.startsWith(`${pool}/`)) await this.folders.closed(folder, () => this.prepare([folder]));
  }

  private async prepare(folders: readonly DaemonFolder[]): Promise<void> {
    const config = this.local.config();
    for (const folder of folders) {
      const volume = config[KEYS[folder]] ?? '';
      try {
        await (volume === '' ? this.comeHome(folder) : this.linkTo(folder, volume));
        if (folder === 'backups') await makeBackupFolders(this.folders.path(folder));
      } catch (error) {
        this.log.error({ err: error, folder, volume }, 'could not use the volume of a daemon directory');
      }
    }
  }

  /** @param target POOL/VOLUME; empty: the directory itself. `source` likewise. */
  private async move(folder: DaemonFolder, source: string, target: string, save: () => Promise<void>): Promise<void> {
    await this.folders.closed(folder, async () => {
      const link = this.folders.path(folder);
      const from = source === '' ? link : this.targets.pathOf(source);
      const to = target === '' ? `${link}.new` : this.targets.pathOf(target);
      const steps = async (undo: Undo): Promise<void> => {
        if (target === '') await makeEmpty(to);
        undo.add('remove the copy', () => (target === '' ? rm(to, { recursive: true, force: true }) : empty(to)));
        await takeOver(to);
        await this.copy(from, to);
        await (target === ''
          ? this.replaceLink(link, to, from, undo)
          : this.replaceByLink(link, to, source === '' ? undefined : from, undo));
        await save();
      };
      const records = [source, target].flatMap((volume) =>
        volume === '' ? [] : [{ kind: 'daemon-storage-move', volume: placeOf(volume) } as const],
      );
      await this.changes.begin(...records);
      try {
        await Undo.run(steps);
        if (source === '')
          await rm(`${link}.old`, { recursive: true, force: true }).catch((error: unknown) =>
            this.log.error({ err: error, folder }, 'could not delete the old files of a moved daemon directory; the next start retries it'),
          );
      } finally {
        // A failure is logged, and retried in the background.
        await Promise.allSettled(records.map((record) => this.changes.end(record, () => this.targets.emptyAbandoned(record.volume))));
      }
    });
  }

  /** The directory, or the link to another volume, becomes a link to `to`. */
  private async replaceByLink(link: string, to: string, before: string | undefined, undo: Undo): Promise<void> {
    if (before === undefined) {
      await rename(link, `${link}.old`);
      undo.add('restore the directory', () => rename(`${link}.old`, link));
    }
    await pointTo(link, to);
    undo.add('restore the previous link', () => (before === undefined ? unlink(link) : pointTo(link, before)));
  }

  /** The link becomes the directory that was made beside it. */
  private async replaceLink(link: string, to: string, before: string, undo: Undo): Promise<void> {
    await unlink(link);
    undo.add('restore the previous link', () => pointTo(link, before));
    await rename(to, link);
    undo.add('move the directory aside', () => rename(link, to));
  }

  private async copy(from: string, to: string): Promise<void> {
    for (const name of await contentOf(from)) await this.copier.copy(join(from, name), join(to, name));
    // The old location is emptied next, so this copy must be on disk first.
    const synced = await run(['sync', '--file-system', '--', to], { timeoutMs: 600_000 });
    if (synced.exitCode !== 0) throw new Fault('internal', `Failed to write everything to disk: ${synced.stderr.trim()}`);
  }

  /** No volume is configured, so a directory that was moved aside must come back. */
  private async comeHome(folder: DaemonFolder): Promise<void> {
    const link = this.folders.path(folder);
    await rm(`${link}.new`, { recursive: true, force: true });
    if ((await typeOf(`${link}.old`)) === 'missing') return;
    await rm(link, { recursive: true, force: true });
    await rename(`${link}.old`, link);
  }

  private async linkTo(folder: DaemonFolder, volume: string): Promise<void> {
    const link = this.folders.path(folder);
    const path = this.targets.pathOf(volume);
    if ((await typeOf(path)) !== 'directory') throw new Fault('unavailable', 'The directory of the volume is missing', { path });
    const isRight = (await typeOf(link)) === 'link' && (await readlink(link)) === path;
    if (!isRight) {
      // A directory in its place was made by a start that came between, or by a move that was never stored.
      if ((await typeOf(link)) === 'directory') await rm(link, { recursive: true, force: true });
      await pointTo(link, path);
    }
    for (const aside of ['.old', '.new']) await rm(`${link}${aside}`, { recursive: true, force: true });
  }
}

async function makeEmpty(path: string): Promise<void> {
  await rm(path, { recursive: true, force: true });
  await mkdir(path);
}

/** Only root may read it. */
async function takeOver(path: string): Promise<void> {
  await chmod(path, 0o700);
  if (process.getuid?.() === 0) await chown(path, 0, 0);
}

async function typeOf(path: string): Promise<'missing' | 'directory' | 'link' | 'other'> {
  try {
    const found = await lstat(path);
    return found.isSymbolicLink() ? 'link' : found.isDirectory() ? 'directory' : 'other';
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'ENOENT') return 'missing';
    throw error;
  }
}

/** Created under a temporary name and renamed, so that the link is never missing. */
async function pointTo(link: string, target: string): Promise<void> {
  const aside = `${link}.link`;
  await rm(aside, { force: true });
  await symlink(target, aside);
  await rename(aside, link);
}

async function makeBackupFolders(path: string): Promise<void> {
  for (const name of BACKUP_FOLDERS) {
    await mkdir(join(path, name), { recursive: true });
    await chmod(join(path, name), 0o700);
  }
}
