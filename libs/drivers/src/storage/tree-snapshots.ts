import { chmod, lstat, mkdir, readdir, rmdir } from 'node:fs/promises';
import { join } from 'node:path';
import { conflict, Fault, notFound } from '@incus/base/fault.js';
import { ifPresent } from '../host/if-present.js';
import type { ContentCheck } from './content-check.js';
import type { CopySource, Fill, PoolSpec, SnapshotRef, VolumeRef, VolumeSpec } from './driver.js';
import { isOutOfSpace } from './file-systems.js';
import { checkChange, mountsIn, refuseForeign } from './foreign-objects.js';
import { type OnProblem, reporting } from './programs.js';
import type { Trees } from './trees.js';
import type { VolumeFileServers } from './volume-file-servers.js';
import {
  alreadyThere,
  FOLDERS,
  FORMER,
  isDirectory,
  ownFolder,
  snapshotPath,
  snapshotsPath,
  stagingPath,
  volumePath,
} from './volume-layout.js';

/** Mode of the directory of an instance's volume: nobody but root and the container itself gets in. */
const CLOSED = 0o100;

/**
 * Snapshots are whole trees beside their volume: FOLDER-snapshots/VOLUME/SNAPSHOT. As with volumes, a tree gets its name in
 * one step when it is complete, by a rename from the staging folder or by how it is made, and loses it in one.
 */
export class TreeSnapshots {
  /** Former contents that {@link putBack} could not move. Each is the only copy of its volume. */
  private readonly stranded = new Set<string>();

  constructor(
    private readonly treesOf: (pool: PoolSpec) => Promise<Trees>,
    private readonly files: VolumeFileServers,
    private readonly check: ContentCheck,
  ) {}

  async list(pool: PoolSpec, volume: VolumeRef): Promise<string[]> {
    return ((await ifPresent(readdir(snapshotsPath(pool, volume)))) ?? []).sort();
  }

  /** Removes the folder of a volume's snapshots. @throws Fault `conflict` while there are any */
  async requireNone(pool: PoolSpec, volume: VolumeRef): Promise<void> {
    const folder = snapshotsPath(pool, volume);
    if (!(await isDirectory(folder))) return;
    if ((await readdir(folder)).length > 0) throw conflict('Cannot remove a volume that has snapshots');
    await rmdir(folder);
  }

  async create(pool: PoolSpec, snapshot: SnapshotRef, source: CopySource | Fill, signal: AbortSignal): Promise<void> {
    const target = snapshotPath(pool, snapshot);
    if (await exists(target)) throw alreadyThere('Snapshot', pool, target);
    signal.throwIfAborted();
    const trees = await this.treesOf(pool);
    const folder = snapshotsPath(pool, snapshot);
    await mkdir(folder, { recursive: true, mode: 0o700 });
    try {
      if (typeof source !== 'function' && (await trees.freeze(source, target))) return;
      const { type } = snapshot;
      const take = async (staged: string): Promise<void> => {
        if (typeof source === 'function' && type !== 'custom') await chmod(staged, CLOSED);
        await trees.move(staged, target);
      };
      const content: CopySource | Fill =
        typeof source === 'function' ? (path, disk) => this.check.fill(pool, snapshot, path, disk, source) : source;
      await this.stagedLike(pool, snapshot, content, signal, take);
    } catch (error) {
      await removeIfEmpty(folder);
      throw error;
    }
    // Sealed trees cannot be renamed into another folder, so this comes last; a crash before it costs the seal only.
    await trees.seal(target);
  }

  async rename(pool: PoolSpec, from: SnapshotRef, newName: string): Promise<void> {
    const target = snapshotPath(pool, { ...from, snapshot: newName });
    if (await exists(target)) throw alreadyThere('Snapshot', pool, target);
    const trees = await this.treesOf(pool);
    refuseForeign(`rename snapshot "${from.diskName}/${from.snapshot}"`, await mountsIn([snapshotPath(pool, from)], trees));
    await this.files.end(snapshotPath(pool, from));
    await trees.move(snapshotPath(pool, from), target);
  }

  /** Snapshots go with their volume, also when some of them did already. */
  async follow(pool: PoolSpec, from: VolumeRef, to: VolumeRef): Promise<void> {
    const trees = await this.treesOf(pool);
    const [source, target] = [snapshotsPath(pool, from), snapshotsPath(pool, to)];
    if (!(await exists(target))) return moveIfNeeded(trees, source, target);
    for (const name of (await ifPresent(readdir(source))) ?? []) await trees.move(join(source, name), join(target, name));
    await removeIfEmpty(source);
  }

  async delete(pool: PoolSpec, snapshot: SnapshotRef): Promise<void> {
    const trees = await this.treesOf(pool);
    await this.files.end(snapshotPath(pool, snapshot));
    await trees.discard(snapshotPath(pool, snapshot));
    await removeIfEmpty(snapshotsPath(pool, snapshot));
  }

  async restore(pool: PoolSpec, snapshot: SnapshotRef, signal: AbortSignal): Promise<void> {
    if (!(await isDirectory(snapshotPath(pool, snapshot)))) throw notFound('Snapshot not found');
    await this.replace(pool, snapshot, { pool, from: snapshot }, signal, 'restore');
  }

  async replace(
    pool: PoolSpec,
    target: VolumeRef,
    source: CopySource,
    signal: AbortSignal,
    action: 'replace' | 'restore' = 'replace',
  ): Promise<void> {
    await this.requireFinished(pool, target);
    await checkChange(await this.treesOf(pool), pool, target, { action });
    const take = async (staged: string): Promise<void> => {
      await this.check.admit(pool, target, staged, 'pool');
      await this.exchange(pool, target, staged);
    };
    if (source.pool.path === pool.path) await this.staged(pool, source, signal, take);
    else await this.stagedLike(pool, target, source, signal, take);
  }

  /** A finished tree takes the place of the volume's, which waits for {@link finishRestore} or {@link undoRestore}. */
  async swap(pool: PoolSpec, volume: VolumeRef, staged: string): Promise<void> {
    await this.requireFinished(pool, volume);
    // A refusal for every snapshot that sanoid takes during a long transfer would never let one finish.
    await checkChange(await this.treesOf(pool), pool, volume, { action: 'replace', setsAside: true });
    await this.exchange(pool, volume, staged);
  }

  private async exchange(pool: PoolSpec, volume: VolumeRef, staged: string): Promise<void> {
    const [former, path] = [this.formerPath(pool, volume), volumePath(pool, volume)];
    const trees = await this.treesOf(pool);
    await trees.carrySettings?.(path, staged);
    await this.files.end(path);
    await trees.move(path, former);
    try {
      await trees.move(staged, path);
    } catch (error) {
      await trees.move(former, path);
      throw error;
    }
  }

  async finishRestore(pool: PoolSpec, volume: VolumeRef): Promise<void> {
    const trees = await this.treesOf(pool);
    const former = this.formerPath(pool, volume);
    if (this.stranded.has(former)) throw new Fault('internal', `Volume "${volume.diskName}" was not put back after an interrupted restore`);
    await trees.discard(former);
  }

  async undoRestore(pool: PoolSpec, volume: VolumeRef): Promise<void> {
    const former = this.formerPath(pool, volume);
    if (!(await exists(former))) return;
    const trees = await this.treesOf(pool);
    const path = volumePath(pool, volume);
    await trees.discard(path);
    await trees.move(former, path);
    this.stranded.delete(former);
  }

  /** A crash between the two renames of a restore leaves a volume under its other name only. Called when a pool is opened. */
  async putBack(pool: PoolSpec, trees: Pick<Trees, 'move'>, onProblem: OnProblem): Promise<void> {
    for (const name of await readdir(join(ownFolder(pool, FORMER)))) {
      const dot = name.indexOf('.');
      const volume = join(pool.path, name.slice(0, dot), name.slice(dot + 1));
      if (dot === -1 || (await exists(volume))) continue;
      const former = join(ownFolder(pool, FORMER), name);
      await reporting(onProblem, `Failed to put back "${volume}"`, () => trees.move(former, volume));
      if (await exists(former)) this.stranded.add(former);
      else this.stranded.delete(former);
    }
  }

  /** Makes a copy that nobody sees and hands it over. @param volume What it will be, where that is known. */
  async staged(
    pool: PoolSpec,
    source: CopySource | Fill,
    signal: AbortSignal,
    take: (staged: string) => Promise<void> | void,
    volume?: VolumeSpec,
  ): Promise<void> {
    const trees = await this.treesOf(pool);
    const staged = stagingPath(pool, 'copy');
    signal.throwIfAborted();
    try {
      if (typeof source === 'function') await filled(trees, staged, source, volume);
      else await trees.copy(source, staged, signal, volume);
      await take(staged);
    } catch (error) {
      await trees.discard(staged);
      throw error;
    }
  }

  /** As {@link staged}, in a tree that can take the place of the volume's. */
  private async stagedLike(
    pool: PoolSpec,
    { type, diskName, content }: VolumeRef,
    source: CopySource | Fill,
    signal: AbortSignal,
    take: (staged: string) => Promise<void>,
  ): Promise<void> {
    const trees = await this.treesOf(pool);
    const path = volumePath(pool, { type, diskName });
    const config = (await trees.formatOf?.(path)) ?? {};
    const volume = { type, diskName, config, ...(content === undefined ? {} : { content }) };
    const reserved = trees.reservedBytes?.(path);
    if (reserved !== undefined && reserved < Number(config['size'])) {
      try {
        return await this.staged(pool, source, signal, take, { ...volume, config: { ...config, size: String(reserved) } });
      } catch (error) {
        // A snapshot may hold more than its volume does now.
        if (!isOutOfSpace(error)) throw error;
      }
    }
    await this.staged(pool, source, signal, take, volume);
  }

  /** What an earlier restore left may be the only good copy: the next start decides. */
  private async requireFinished(pool: PoolSpec, volume: VolumeRef): Promise<void> {
    const former = this.formerPath(pool, volume);
    if (await exists(former)) throw new Fault('internal', 'An earlier restore was not finished; restart the daemon', { former });
  }

  private formerPath(pool: PoolSpec, volume: VolumeRef): string {
    return join(ownFolder(pool, FORMER), `${FOLDERS[volume.type]}.${volume.diskName}`);
  }
}

async function filled(trees: Trees, directory: string, fill: Fill, volume: VolumeSpec | undefined): Promise<void> {
  await trees.make(directory, volume);
  await fill(directory, trees.disk(directory));
}

const exists = (path: string): Promise<boolean> => ifPresent(lstat(path)).then((found) => found !== undefined);

async function removeIfEmpty(folder: string): Promise<void> {
  try {
    await rmdir(folder);
  } catch (error) {
    const { code } = error as NodeJS.ErrnoException;
    if (code !== 'ENOENT' && code !== 'ENOTEMPTY' && code !== 'EEXIST') throw error;
  }
}

/** Moves a tree unless it is there already or was never where it came from. */
export async function moveIfNeeded(trees: Pick<Trees, 'move'>, from: string, to: string): Promise<void> {
  if (!(await exists(to)) && (await exists(from))) await trees.move(from, to);
}
