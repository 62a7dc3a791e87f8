import { dirname, join, normalize } from 'node:path';
import { parseByteSize } from '@incus/api/values/units.js';
import type { Undo } from '@incus/base/undo.js';
import type { PoolResources } from '../contract/pools.js';
import type { PoolSpec } from '../contract/specs.js';
import { hasLoopFile, isOnLoopFile, requireBlankLoopFile, sourceOf } from '../block/loop-file.js';
import { requireNoMounts } from '../trees/foreign-objects.js';
import { type OnProblem, reporting } from '../programs/programs.js';
import type { MountedTrees, TreeBackEnd } from '../trees/back-end.js';
import type { Copier } from '../trees/tree-copy.js';
import { isDirectory, makeFolder, makeFolders, STAGING, TRASH } from '../layout/volume-layout.js';
import { chmod, readdir, rmdir, statfs } from '../../host/lanes/files.js';
import { isLaneFault } from '../../host/lanes/lane.js';
import {
  createBacking,
  fillConfig,
  grow,
  holdsFileSystem,
  isMounted,
  mountBacking,
  remount,
  removeBacking,
  unmountBacking,
} from './backing.js';
import { BtrfsTrees } from './btrfs-trees.js';
import { Quotas } from './quotas.js';
import { isSubvolume, removeSubvolume } from './subvolumes.js';

/** Pools on btrfs: a loop file of our own, a device, or a subvolume of a file system that is there. Trees are subvolumes. */
export class BtrfsBackEnd implements TreeBackEnd {
  /** @param version Of the tools. */
  constructor(
    readonly version: string,
    private readonly copier: Copier,
  ) {}

  fill(pool: PoolSpec): Promise<Readonly<Record<string, string>>> {
    return fillConfig(pool);
  }

  create(pool: PoolSpec, undo: Undo): Promise<Readonly<Record<string, string>>> {
    return createBacking(pool, undo);
  }

  async update(pool: PoolSpec, before: Readonly<Record<string, string>>): Promise<void> {
    const { size = '' } = pool.config;
    // Never smaller: the file system would lose its end.
    if (parseByteSize(size) > parseByteSize(before['size'] ?? '')) await grow({ ...pool, config: before }, size);
    if ((pool.config['btrfs.mount_options'] ?? '') !== (before['btrfs.mount_options'] ?? '')) await remount(pool);
  }

  async mount(pool: PoolSpec, onProblem: OnProblem): Promise<MountedTrees> {
    await mountBacking(pool);
    await chmod(pool.path, 0o711);
    await makeFolders(pool);
    const limits = await Quotas.of(pool.path);
    // These trees were being created or removed when the daemon died.
    for (const folder of [STAGING, TRASH]) await clear(pool, folder, onProblem);
    await limits.clearStale();
    return { trees: new BtrfsTrees(pool, this.copier), limits };
  }

  unmount(pool: PoolSpec): Promise<void> {
    return unmountBacking(pool);
  }

  async isMade(pool: PoolSpec): Promise<boolean> {
    if (!(await isDirectory(pool.path)) && !(await hasLoopFile(pool))) return false;
    await makeFolder(pool.path, 0o711);
    try {
      await mountBacking(pool);
    } catch (error) {
      // Not formatted yet, there is nothing in it; otherwise it may be a pool from before, and is left alone.
      if (isLaneFault(error) || (await holdsFileSystem(pool))) throw error;
      await requireBlankLoopFile(pool);
    }
    return isMounted(pool);
  }

  outlivesPool(pool: PoolSpec): boolean {
    return !isOnLoopFile(pool) && normalize(`${sourceOf(pool)}/`) !== `${pool.path}/`;
  }

  async remove(pool: PoolSpec): Promise<void> {
    await unmountBacking(pool);
    await removeBacking(pool);
  }

  /** In old pools of stock Incus these directories are subvolumes. */
  async removeFolder(path: string): Promise<void> {
    if (await isSubvolume(path)) await removeSubvolume(path, dirname(path));
    else if (await isDirectory(path)) await rmdir(path);
  }

  async resources(pool: PoolSpec): Promise<PoolResources> {
    const space = await statfs(pool.path);
    // Inodes are created on demand, so there is no total.
    return {
      space: { used: (space.blocks - space.bfree) * space.bsize, total: space.blocks * space.bsize },
      inodes: { used: 0, total: 0 },
    };
  }
}

async function clear(pool: PoolSpec, folder: string, onProblem: OnProblem): Promise<void> {
  for (const name of await readdir(join(pool.path, folder))) {
    const path = join(pool.path, folder, name);
    await reporting(onProblem, `Failed to remove "${path}"`, async () => {
      await requireNoMounts(path);
      await removeSubvolume(path, join(pool.path, TRASH));
    });
  }
}
