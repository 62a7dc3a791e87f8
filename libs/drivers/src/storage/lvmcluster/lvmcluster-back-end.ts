import { isAbsolute } from 'node:path';
import { invalid, notImplemented } from '@incus/base/fault.js';
import type { Undo } from '@incus/base/undo.js';
import { sourceOf } from '../block/loop-file.js';
import { recordUse, wasUsed } from '../block/pool-use.js';
import { isChanged, requireUnchanged } from '../config/volume-config.js';
import type { PoolResources } from '../contract/pools.js';
import type { Config, PoolSpec } from '../contract/specs.js';
import { groupOf, hasOtherOwner, lvm, ownerOf, USED } from '../lvm/logical-volumes.js';
import type { OnProblem } from '../programs/programs.js';
import type { MountedTrees, TreeBackEnd } from '../trees/back-end.js';
import { commandLine } from '../trees/foreign-objects.js';
import type { Copier } from '../trees/tree-copy.js';
import { removeTree } from '../trees/tree-removal.js';
import type { ForeignObject } from '../trees/trees.js';
import { isPresent } from '../../host/lanes/files.js';
import { readGroup } from './group-content.js';
import { claimGroup, freeGroup, joinGroup } from './group-creation.js';
import { findGroup, requireSharedGroup, startLocking } from './shared-group.js';
import { SharedTrees } from './shared-trees.js';

/** The start of the daemon waits this long. The pool is unavailable after that, and is tried again. */
const LOCK_START_MS = 45_000;

/** Pools on a shared volume group. */
export class LvmClusterBackEnd implements TreeBackEnd {
  readonly showsHeldVolumes = true;

  constructor(
    readonly version: string,
    private readonly copier: Copier,
    private readonly onProblem: OnProblem,
  ) {}

  fill(pool: PoolSpec): Config {
    const source = sourceOf(pool);
    const group = source === '' || isAbsolute(source) ? groupOf(pool) : source;
    if ((pool.config['lvm.vg_name'] || group) !== group) throw invalid('Invalid combination of source and lvm.vg_name properties');
    if (!/^[\w+.][\w+.-]*$/.test(group)) throw invalid(`${JSON.stringify(group)} cannot be the name of a volume group`);
    return { 'volatile.initial_source': source, 'lvm.vg_name': group };
  }

  async create(pool: PoolSpec, undo: Undo): Promise<Config> {
    if (await this.hasOtherMembers(pool)) await joinGroup(pool);
    else await claimGroup(pool, undo, () => recordUse(pool));
    return { ...pool.config, 'source.wipe': '', source: groupOf(pool) };
  }

  async update(pool: PoolSpec, before: Config): Promise<void> {
    requireUnchanged(before, pool.config, ['lvm.vg_name', 'lvm.metadata_size']);
    if (isChanged(before, pool.config, 'size') && (pool.config['size'] ?? '') !== '')
      throw notImplemented('changing the size of an lvmcluster pool; use pvresize or vgextend');
  }

  async mount(pool: PoolSpec, onProblem: OnProblem): Promise<MountedTrees> {
    const { name, tags } = await requireSharedGroup(groupOf(pool));
    if (hasOtherOwner(pool, tags))
      throw invalid(`Volume group "${name}" belongs to a pool with a different name: it has the tags ${tags.join(', ')}`);
    await startLocking(name, LOCK_START_MS);
    // One that comes from stock Incus lacks our tag.
    if (!tags.includes(ownerOf(pool))) await lvm('vgchange', '--addtag', USED, '--addtag', ownerOf(pool), name);
    await recordUse(pool);
    const trees = SharedTrees.of(pool, this.copier, onProblem);
    await trees.mount();
    return { trees, limits: trees, stop: () => trees.stop() };
  }

  async unmount(pool: PoolSpec): Promise<void> {
    if ((await wasUsed(pool)) && (await findGroup(groupOf(pool))) !== undefined)
      await SharedTrees.of(pool, this.copier, this.onProblem).unmount();
  }

  async resources(pool: PoolSpec): Promise<PoolResources> {
    const { totalBytes, freeBytes } = await requireSharedGroup(groupOf(pool));
    return { space: { used: totalBytes - freeBytes, total: totalBytes }, inodes: { used: 0, total: 0 } };
  }

  async hasOtherMembers(pool: PoolSpec): Promise<boolean> {
    return pool.sharing?.hasOtherMembers() === true;
  }

  async isMade(pool: PoolSpec): Promise<boolean> {
    return (await wasUsed(pool)) && (await findGroup(groupOf(pool)))?.tags.includes(ownerOf(pool)) === true;
  }

  /** Volumes that the database does not know. */
  async foreignObjects(pool: PoolSpec): Promise<ForeignObject[]> {
    const unknown = (await readGroup(pool)).volumes.filter(({ volume }) => pool.sharing?.isElsewhere(volume) !== true);
    const names = unknown.flatMap(({ all }) => all.map(({ name }) => `${groupOf(pool)}/${name}`));
    return names.map((name) => ({ name: `logical volume "${name}"`, removal: commandLine('lvremove', '--yes', name) }));
  }

  clear(pool: PoolSpec): Promise<void> {
    return this.unmount(pool);
  }

  /** It holds only mount points and records, and nothing is mounted any more. */
  async removeFolder(path: string): Promise<void> {
    if (await isPresent(path)) await removeTree(path);
  }

  async remove(pool: PoolSpec): Promise<void> {
    await this.unmount(pool);
    if (!(await this.hasOtherMembers(pool)) && (await this.isMade(pool))) await freeGroup(pool);
    await this.removeFolder(pool.path);
  }
}
