import { chmod, chown, lstat, mkdir, readdir, readlink, rename, rm, symlink, unlink } from 'node:fs/promises';
import { join } from 'node:path';
import { Inject, Injectable } from '@nestjs/common';
import { Fault, faultFrom, messageOf, notImplemented } from '@incus/base/fault.js';
import { Undo } from '@incus/base/undo.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { quote } from '@incus/api/values/go-text.js';
import type { LocalStore } from '@incus/db/local/local-store.js';
import { ownerOfDependent } from '@incus/db/repositories/storage/dependent-volumes.js';
import { listNodes } from '@incus/db/repositories/cluster/nodes.repository.js';
import { getStoragePool } from '@incus/db/repositories/storage/storage-pools.repository.js';
import { listVolumeSnapshots } from '@incus/db/repositories/storage/storage-volume-snapshots.repository.js';
import { findStorageVolume } from '@incus/db/repositories/storage/storage-volumes.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { run } from '@incus/drivers/host/programs/process.js';
import { TreeCopier } from '@incus/drivers/storage/trees/tree-copy.js';
import { DEFAULT_PROJECT } from '../../access/caller.js';
import { Log } from '../../log.js';
import { LocalStoreOf, StoreOf } from '../../store.port.js';
import { type DaemonFolder, DaemonFolders } from '../core/daemon-folders.js';
import { PoolMounts } from '../pools/pool-mounts.js';
import { refOf } from '../core/volume-names.js';
import { VolumeLocks } from '../custom-volumes/volume-locks.js';
import { ChangeRunner } from '../../changes/change-runner.js';
import { reconciling } from '../../changes/record-handler.js';
import type { Place } from '../../changes/records.js';
import { Recovery } from '../../changes/recovery.js';

const KEYS: Readonly<Record<DaemonFolder, string>> = { backups: 'storage.backups_volume', images: 'storage.images_volume' };
const FOLDERS: readonly DaemonFolder[] = ['backups', 'images'];
/** Directories that the daemon always creates, with their modes. */
const BACKUP_FOLDERS = ['custom', 'instances'];
/** Entries that file systems create in an empty volume. */
const NOT_CONTENT = new Set(['lost+found', '.zfs']);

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
    @StoreOf private readonly store: Store,
    @LocalStoreOf private readonly local: LocalStore,
    @Inject(ChangeRunner) private readonly changes: ChangeRunner,
    @Inject(Recovery) private readonly recovery: Recovery,
    @Inject(PoolMounts) private readonly mounts: PoolMounts,
    @Inject(VolumeLocks) private readonly locks: VolumeLocks,
    @Inject(DaemonFolders) private readonly folders: DaemonFolders,
    @Log private readonly log: Log,
  ) {}

  readonly handler = reconciling<'daemon-storage-move'>(({ volume }) => this.emptyAbandoned(volume));

  /** Checks that the volumes that a configuration adds are usable. @throws Fault */
  async validate(before: Readonly<ConfigMap>, after: Readonly<ConfigMap>): Promise<void> {
    for (const folder of FOLDERS) {
      const key = KEYS[folder];
      const target = after[key] ?? '';
      if (target === '' || target === (before[key] ?? '')) continue;
      try {
        if (FOLDERS.some((other) => other !== folder && after[KEYS[other]] === target))
          throw new Fault('invalid', `Storage volume ${quote(target)} is already used by Incus itself`);
        await this.checkVolume(target);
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
    const config = this.local.config();
    for (const folder of FOLDERS) {
      const volume = config[KEYS[folder]] ?? '';
      try {
        await (volume === '' ? this.comeHome(folder) : this.linkTo(folder, volume));
        if (folder === 'backups') await makeBackupFolders(this.folders.path(folder));
      } catch (error) {
        this.log.error({ err: error, folder, volume }, 'could not use the volume of a daemon directory');
      }
    }
    await this.recovery.ofKinds('daemon-storage-move');
  }

  /** @param target POOL/VOLUME; empty: the directory itself. `source` likewise. */
  private async move(folder: DaemonFolder, source: string, target: string, save: () => Promise<void>): Promise<void> {
    await this.folders.closed(folder, async () => {
      const link = this.folders.path(folder);
      const from = source === '' ? link : this.pathOf(source);
      const to = target === '' ? `${link}.new` : this.pathOf(target);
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
        await Promise.allSettled(records.map((record) => this.changes.end(record, () => this.emptyAbandoned(record.volume))));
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

  private async emptyAbandoned(volume: Place): Promise<void> {
    const key = { ...volume, type: 'custom' } as const;
    await this.locks.run(key, async () => {
      const name = `${volume.pool}/${volume.name}`;
      const config = this.local.config();
      const exists = this.store.readNow((view) => findStorageVolume(view, key)) !== undefined;
      if (exists && !FOLDERS.some((folder) => config[KEYS[folder]] === name)) await empty(this.pathOf(name));
    });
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
    const path = this.pathOf(volume);
    if ((await typeOf(path)) !== 'directory') throw new Fault('unavailable', 'The directory of the volume is missing', { path });
    const isRight = (await typeOf(link)) === 'link' && (await readlink(link)) === path;
    if (!isRight) {
      // A directory in its place was made by a start that came between, or by a move that was never stored.
      if ((await typeOf(link)) === 'directory') await rm(link, { recursive: true, force: true });
      await pointTo(link, path);
    }
    for (const aside of ['.old', '.new']) await rm(`${link}${aside}`, { recursive: true, force: true });
  }

  private async checkVolume(target: string): Promise<void> {
    const { pool, name } = split(target);
    const key = { pool, name, project: DEFAULT_PROJECT, type: 'custom' } as const;
    const known = `Storage volume ${quote(target)} in ${quote(DEFAULT_PROJECT)} project`;
    this.store.readNow((view) => {
      try {
        getStoragePool(view, this.mounts.memberId(view), pool);
      } catch (error) {
        throw faultFrom(`Unable to load storage pool ${quote(pool)}`, error);
      }
      const volume = findStorageVolume(view, { ...key, nodeId: this.mounts.memberId(view) }) ?? findStorageVolume(view, key);
      if (volume === undefined) {
        throw new Fault(
          'not-found',
          `Failed loading storage volume ${quote(target)} in ${quote(DEFAULT_PROJECT)} project: Storage volume not found`,
        );
      }
      if (volume.contentType !== 'filesystem') throw new Fault('internal', `${known} is not filesystem content type`);
      if (ownerOfDependent(view, volume) !== undefined) throw new Fault('invalid', `${known} is dependent on an instance`);
      if (listVolumeSnapshots(view, volume.id).length > 0)
        throw new Fault('internal', 'Storage volumes for use by Incus itself cannot have snapshots');
    });
    // The daemon reads these directories itself, and would hang with the pool's servers.
    const { driver, spec } = this.mounts.usable(pool);
    if (driver.definition.capabilities(spec.config).onlyFileVolumes === true)
      throw notImplemented(`the server's images and backups in a pool of driver ${spec.driver}`);
    // It would go to a different member when this one is offline for a while. A witness counts, because it can admit such a member.
    if (driver.definition.capabilities(spec.config).exclusive === true && this.store.readNow(listNodes).length > 1)
      throw notImplemented(`the server's images and backups in a cluster's pool of driver ${spec.driver}; use a local pool`);
    let content: string[];
    try {
      content = await contentOf(this.pathOf(target));
    } catch (error) {
      throw new Fault('internal', `Failed to mount storage volume ${quote(target)}: ${messageOf(error)}`, {}, { cause: error });
    }
    if (content.length > 0) throw new Fault('internal', `Storage volume ${quote(target)} isn't empty`);
  }

  /** @throws Fault when the pool cannot be used here. */
  private pathOf(target: string): string {
    const { pool, name } = split(target);
    const { driver, spec } = this.mounts.usable(pool);
    return driver.volumes.path(spec, refOf({ project: DEFAULT_PROJECT, type: 'custom', name }));
  }
}

/** @throws Fault */
function split(target: string): { readonly pool: string; readonly name: string } {
  const [pool = '', name = '', ...more] = target.split('/');
  if (!target.includes('/') || more.length > 0) throw new Fault('internal', 'Invalid syntax for volume, must be <pool>/<volume>');
  return { pool, name };
}

const placeOf = (target: string): Place => ({ ...split(target), project: DEFAULT_PROJECT });

const contentOf = async (path: string): Promise<string[]> => (await readdir(path)).filter((name) => !NOT_CONTENT.has(name));

async function empty(path: string): Promise<void> {
  for (const name of await contentOf(path)) await rm(join(path, name), { recursive: true, force: true });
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
