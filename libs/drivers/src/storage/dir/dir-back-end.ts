import { join, resolve } from 'node:path';
import { invalid } from '@incus/base/fault.js';
import { bindMount, mountPointsBelow, unmountBelow } from '../../host/disks/mount.js';
import type { PoolResources } from '../contract/pools.js';
import type { Config, PoolSpec } from '../contract/specs.js';
import type { DriverOptions } from '../driver.js';
import { CONTENT_FOLDERS, isDirectory, makeFolders, MEMBERS, OWN_FOLDERS, STAGING, TRASH } from '../layout/volume-layout.js';
import { type OnProblem, reporting, runIfInstalled } from '../programs/programs.js';
import type { MountedTrees, TreeBackEnd } from '../trees/back-end.js';
import { TreeCopier } from '../trees/tree-copy.js';
import { removeTree, Trash } from '../trees/tree-removal.js';
import { DirTrees } from './dir-trees.js';
import { hasOtherMembers, isShared, ownRootOf } from './shared-directory.js';
import { SpareClones, type SpareOptions } from './spare-clones.js';
import { isDaemonDirectory } from '../layout/pool-source.js';
import { readdir, rmdir, stat, statfs } from '../../host/lanes/files.js';

/**
 * A pool is the directory INCUS_DIR/storage-pools/NAME, or a bind mount of its `source` there. It has no quotas and reports no usage,
 * like a pool of stock Incus without project quotas.
 */
export class DirBackEnd implements TreeBackEnd {
  readonly version = '1';
  readonly ownRoot = ownRootOf;
  readonly hasOtherMembers = hasOtherMembers;

  constructor(
    private readonly options: Pick<DriverOptions, 'clock' | 'copier' | 'sidecar'>,
    private readonly spareOptions: SpareOptions,
  ) {}

  fill(pool: PoolSpec): Config {
    return { source: sourceOf(pool) };
  }

  async create(pool: PoolSpec): Promise<Config> {
    if (isBindMount(pool)) await checkSource(pool);
    else if (isShared(pool.config)) throw invalid('A pool that members share needs a source: a directory that all of them see');
    return pool.config;
  }

  async mount(pool: PoolSpec, onProblem: OnProblem): Promise<MountedTrees> {
    if (isBindMount(pool) && !(await isSameDirectory(sourceOf(pool), pool.path))) await bindMount(sourceOf(pool), pool.path);
    const ownRoot = ownRootOf(pool);
    await makeFolders(pool, ownRoot);
    const staging = join(ownRoot, STAGING);
    await spreadOverDisk(staging, onProblem);
    const trash = new Trash(join(ownRoot, TRASH), (error) => onProblem('Failed to remove a volume', error));
    // These trees were incomplete when the daemon died.
    for (const name of await readdir(staging))
      await reporting(onProblem, `Failed to remove "${join(staging, name)}"`, () => trash.discard(join(staging, name)));
    await trash.sweep();
    const copier = new TreeCopier(this.options.copier);
    const spares = new SpareClones(staging, copier, trash, this.options.clock, this.spareOptions, onProblem);
    return { trees: new DirTrees(copier, trash, this.options.sidecar, onProblem), spares, trash };
  }

  async unmount(pool: PoolSpec): Promise<void> {
    if (isBindMount(pool) && (await mountPointsBelow(pool.path)).includes(pool.path)) await unmountBelow(pool.path);
  }

  isMade(pool: PoolSpec): Promise<boolean> {
    return isDirectory(pool.path);
  }

  outlivesPool(pool: PoolSpec): boolean {
    return isBindMount(pool);
  }

  /** In a shared pool, only the last member removes the directories of the volumes. */
  async clear(pool: PoolSpec): Promise<void> {
    const ownRoot = ownRootOf(pool);
    for (const name of Object.keys(OWN_FOLDERS)) await removeTree(join(ownRoot, name));
    const isLast = !(await hasOtherMembers(pool));
    if (isShared(pool.config)) await removeTree(isLast ? join(pool.path, MEMBERS) : ownRoot);
    for (const name of isLast ? Object.keys(CONTENT_FOLDERS) : []) await removeTree(join(pool.path, name));
  }

  async remove(pool: PoolSpec): Promise<void> {
    if (!(await isDirectory(pool.path))) return;
    await this.unmount(pool);
    await rmdir(pool.path);
  }

  async removeFolder(path: string): Promise<void> {
    if (await isDirectory(path)) await rmdir(path);
  }

  async resources(pool: PoolSpec): Promise<PoolResources> {
    const space = await statfs(pool.path);
    return {
      space: { used: (space.blocks - space.bfree) * space.bsize, total: space.blocks * space.bsize },
      // File systems such as btrfs create inodes on demand, and report none.
      inodes: space.files > 0 ? { used: space.files - space.ffree, total: space.files } : { used: 0, total: 0 },
    };
  }
}

const sourceOf = (pool: PoolSpec): string => pool.config['source'] || pool.path;

const isBindMount = (pool: PoolSpec): boolean => sourceOf(pool) !== pool.path;

/** Whether both paths are the same directory, as after a bind mount. */
async function isSameDirectory(a: string, b: string): Promise<boolean> {
  const [first, second] = await Promise.all([stat(a), stat(b)]);
  return first.dev === second.dev && first.ino === second.ino;
}

/** @throws Fault `invalid`, in stock Incus' words */
async function checkSource(pool: PoolSpec): Promise<void> {
  const source = sourceOf(pool);
  if (!(await isDirectory(source))) throw invalid(`Source path '${source}' doesn't exist`);
  if (await isDaemonDirectory(pool, source)) throw invalid(`Source path '${resolve(source)}' is within the Incus directory`);
  const names = await readdir(source);
  const isUsedByMembers = isShared(pool.config) && names.includes(MEMBERS);
  if (names.length > 0 && !isUsedByMembers) throw invalid(`Source path '${source}' isn't empty`);
}

/**
 * Asks ext4 to put each tree made in the staging directory somewhere else on the disk. Without this a new tree lands where
 * the last deleted one was, and a file system without journal then walks over all inodes freed in the last minute for
 * each file it makes: seconds instead of fractions of one. Only a hint: other file systems do not know it.
 */
async function spreadOverDisk(folder: string, onProblem: OnProblem): Promise<void> {
  await runIfInstalled(['chattr', '-f', '+T', '--', folder], onProblem);
}
