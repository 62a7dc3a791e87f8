import { mkdirSync, renameSync } from 'node:fs';
import { readdir, rename, rmdir, stat, statfs } from 'node:fs/promises';
import { dirname, join, normalize } from 'node:path';
import type { Duplex } from 'node:stream';
import type { Clock } from '@incus/base/clock.js';
import { conflict, faultFrom, invalid } from '@incus/base/fault.js';
import { invariant } from '@incus/base/invariant.js';
import { Undo } from '@incus/base/undo.js';
import { bindMount, mountPointsBelow, unmountBelow } from '../../host/mount.js';
import { ContentCheck } from '../content-check.js';
import type {
  CopySource,
  Fill,
  ImageFiles,
  PlannedChange,
  PoolResources,
  PoolSpec,
  ProgressReport,
  SnapshotRef,
  StorageDriver,
  VolumeContent,
  VolumeRef,
  VolumeSpec,
  VolumeType,
} from '../driver.js';
import { checkChange, checkPoolRemoval, requireNoMounts, requireNoVolumes } from '../foreign-objects.js';
import { type OnProblem, reporting, runIfInstalled } from '../programs.js';
import { ImageCache } from '../image-cache.js';
import { fileDisk } from '../../disk/disk-file.js';
import { copyVolume, TreeCopier } from '../tree-copy.js';
import { removeTree, Trash } from '../tree-removal.js';
import { moveIfNeeded, TreeSnapshots } from '../tree-snapshots.js';
import type { Trees } from '../trees.js';
import { DIR_POOL_RULES, isSharedPool, validatePoolConfig, validateVolumeConfig } from '../volume-config.js';
import {
  closeVolume,
  CONTENT_FOLDERS,
  FOLDERS,
  freeVolumePath,
  giveToInstance,
  isDirectory,
  listVolumes,
  makeFolder,
  makeFolders,
  MEMBERS,
  OWN_FOLDERS,
  ownFolder,
  snapshotPath,
  snapshotsPath,
  sourcePath,
  STAGING,
  stagingPath,
  TRASH,
  volumePath,
} from '../volume-layout.js';
import { fitContent, fitImageClone, makeEmptyContent } from '../volume-content.js';
import { checkLayout } from '../layout-check.js';
import { VolumeFileServers } from '../volume-file-servers.js';
import { TreeTransfer } from '../transport/tree-transfer.js';
import { type ReceiveOrder, rsyncType, type SendOrder, type TransferableVolumes, type TransferType } from '../transport/volume-transfer.js';
import { SpareClones, type SpareOptions } from './spare-clones.js';

export interface DirDriverOptions {
  readonly clock: Clock;
  /** The native copier and its first arguments (`[…/incus-sidecar, 'copy']`). Undefined: `cp`, several times slower. */
  readonly copier: readonly [string, ...string[]] | undefined;
  /** The native helper, for volumes that go to other servers or come from there. */
  readonly sidecar: string;
  readonly spares: SpareOptions;
  /** Something in the background failed; nobody waits for it, so it only goes to the log. */
  readonly onProblem: OnProblem;
}

/** What runs for one pool beside its directories. */
interface OpenPool {
  readonly trash: Trash;
  readonly trees: Trees;
  readonly images: ImageCache;
  readonly spares: SpareClones;
}

/**
 * Pools that are plain directories, laid out as the stock daemon lays them out, plus `.staging` (trees being made),
 * `.trash` (trees being removed) and `.former` (what a restore is replacing). A volume gets its name by one rename when
 * it is complete and loses it by one rename when it is deleted, so a crash leaves whole volumes or none.
 *
 * What walks over trees is asynchronous. The few calls about a volume's own directory are not: each takes microseconds, and
 * through the thread pool ten times as long.
 */
export class DirDriver implements StorageDriver, TransferableVolumes {
  readonly name = 'dir';
  readonly version = '1';
  readonly remote = false;
  readonly showsImages = false;
  private readonly pools = new Map<string, Promise<OpenPool>>();
  private readonly copier: TreeCopier;
  private readonly files: VolumeFileServers;
  private readonly snapshots: TreeSnapshots;
  private readonly check: ContentCheck;
  private readonly transfer: TreeTransfer;

  constructor(private readonly options: DirDriverOptions) {
    this.copier = new TreeCopier(options.copier);
    const treesOf = async (pool: PoolSpec): Promise<Trees> => (await this.open(pool)).trees;
    this.files = new VolumeFileServers(options.sidecar);
    this.check = new ContentCheck(options.sidecar);
    this.snapshots = new TreeSnapshots(treesOf, this.files, this.check);
    this.transfer = new TreeTransfer(options.sidecar, treesOf, this.snapshots, this.check);
  }

  validatePool(config: Readonly<Record<string, string>>): void {
    validatePoolConfig(config, DIR_POOL_RULES);
  }

  validateVolume(type: VolumeType, config: Readonly<Record<string, string>>, name = '', content: VolumeContent = 'filesystem'): void {
    validateVolumeConfig(type, content, config, name);
  }

  fillPool(pool: PoolSpec): Readonly<Record<string, string>> {
    return { source: sourceOf(pool) };
  }

  async createPool(pool: PoolSpec): Promise<Readonly<Record<string, string>>> {
    if (await isDirectory(pool.path)) throw conflict(`Storage pool directory "${pool.path}" already exists`);
    await Undo.run(async (undo) => {
      makeFolder(pool.path, 0o711);
      undo.add('remove the pool directory', () => rmdir(pool.path));
      if (sourceOf(pool) !== pool.path) await checkSource(pool);
      else if (isSharedPool(pool.config)) throw invalid('A pool that members share needs a source: a directory that all of them see');
      undo.add('empty the pool', () => this.dismantle(pool));
      await this.mountPool(pool);
    });
    return pool.config;
  }

  /** Nothing in the configuration concerns the directory. */
  updatePool(): Promise<void> {
    return Promise.resolve();
  }

  async deletePool(pool: PoolSpec): Promise<void> {
    if (!(await isDirectory(pool.path))) return;
    const { trees } = await this.open(pool);
    // What other members have in it stays, and is no reason for this one to keep its part.
    if ((await othersIn(pool)).length === 0) await requireNoVolumes(pool);
    await checkPoolRemoval(trees, pool, { outlivesPool: sourceOf(pool) !== pool.path });
    await this.dismantle(pool);
    await rmdir(pool.path);
  }

  abandonPool(pool: PoolSpec): Promise<void> {
    return this.deletePool(pool);
  }

  async mountPool(pool: PoolSpec): Promise<void> {
    await this.open(pool);
  }

  async unmountPool(pool: PoolSpec): Promise<void> {
    await this.files.end(pool.path);
    await this.close(pool.path);
    if (sourceOf(pool) === pool.path) return;
    if ((await mountPointsBelow(pool.path)).includes(pool.path)) await unmountBelow(pool.path);
  }

  boundSnapshots(): Promise<SnapshotRef[]> {
    return Promise.resolve([]);
  }

  releasePool(pool: PoolSpec): Promise<void> {
    return this.unmountPool(pool);
  }

  /** Ends everything that runs in the background. Pools stay mounted; using one starts it again. */
  async stop(): Promise<void> {
    for (const path of [...this.pools.keys()]) {
      await this.files.end(path);
      await this.close(path);
    }
  }

  async resources(pool: PoolSpec): Promise<PoolResources> {
    const space = await statfs(pool.path);
    return {
      space: { used: (space.blocks - space.bfree) * space.bsize, total: space.blocks * space.bsize },
      // btrfs and the like make inodes as needed and report none.
      inodes: space.files > 0 ? { used: space.files - space.ffree, total: space.files } : { used: 0, total: 0 },
    };
  }

  volumePath(pool: PoolSpec, volume: VolumeRef): string {
    return volumePath(pool, volume);
  }

  hasVolume(pool: PoolSpec, volume: VolumeRef): Promise<boolean> {
    return isDirectory(this.volumePath(pool, volume));
  }

  async checkForeignObjects(pool: PoolSpec, target: VolumeRef | SnapshotRef, change: PlannedChange): Promise<void> {
    await checkChange((await this.open(pool)).trees, pool, target, change);
  }

  async listVolumes(pool: PoolSpec): Promise<VolumeRef[]> {
    await this.open(pool);
    return listVolumes(pool);
  }

  async createVolume(pool: PoolSpec, volume: VolumeSpec, signal: AbortSignal, fill?: Fill): Promise<void> {
    const { trash } = await this.open(pool);
    const target = freeVolumePath(pool, volume);
    const staged = stagingPath(pool, 'volume');
    signal.throwIfAborted();
    try {
      makeFolder(staged, 0o700);
      // Owner and mode of a custom volume may be part of the content.
      if (volume.type === 'custom') closeVolume(staged, volume);
      if (fill === undefined) await makeEmptyContent(volume)(staged, fileDisk(staged));
      else await this.check.fill(pool, volume, staged, fileDisk(staged), fill);
      await fitContent(staged, volume, fileDisk(staged));
      if (volume.type !== 'custom') closeVolume(staged, volume);
      renameSync(staged, target);
    } catch (error) {
      await trash.discard(staged);
      throw error;
    }
  }

  async createVolumeFromImage(
    pool: PoolSpec,
    volume: VolumeSpec,
    image: ImageFiles,
    onProgress: (report: ProgressReport) => void,
    signal: AbortSignal,
  ): Promise<void> {
    invariant(/^[0-9a-f]{64}$/.test(image.fingerprint), 'a fingerprint is 64 hexadecimal digits');
    const { images, spares, trash } = await this.open(pool);
    const target = freeVolumePath(pool, volume);
    const staged = stagingPath(pool, 'clone');
    signal.throwIfAborted();
    try {
      if (!(await spares.take(image.fingerprint, staged, signal))) {
        await images.use(image, onProgress, signal, async (path) => {
          await trash.makeApart(staged);
          await this.copier.copy(path, staged, { signal });
        });
      }
      signal.throwIfAborted();
      await this.check.admit(pool, volume, staged, 'image');
      await fitImageClone(staged, volume, fileDisk(staged));
      closeVolume(staged, volume);
      renameSync(staged, target);
    } catch (error) {
      await trash.discard(staged);
      throw error;
    }
    spares.prepare(image.fingerprint, (copy) => images.useIfPresent(image.fingerprint, copy));
  }

  async prepareVolume(pool: PoolSpec, volume: VolumeRef, ownerUid: number): Promise<void> {
    await checkLayout(volumePath(pool, volume), volume);
    giveToInstance(volumePath(pool, volume), ownerUid);
  }

  admitVolume(pool: PoolSpec, volume: VolumeRef): Promise<void> {
    return this.check.admit(pool, volume, volumePath(pool, volume), 'pool');
  }

  /** Directories have no limit without project quotas, which few file systems have switched on. */
  async setSize(pool: PoolSpec, volume: VolumeSpec): Promise<void> {
    const path = this.volumePath(pool, volume);
    await fitContent(path, volume, fileDisk(path));
  }

  async renameVolume(pool: PoolSpec, from: VolumeRef, to: VolumeRef): Promise<void> {
    invariant(from.type === to.type, 'a volume keeps its type');
    const target = freeVolumePath(pool, to);
    await this.checkForeignObjects(pool, from, { action: 'rename' });
    for (const served of [this.volumePath(pool, from), this.snapshotsPath(pool, from)]) await this.files.end(served);
    const { trees } = await this.open(pool);
    await Undo.run(async (undo) => {
      await rename(this.volumePath(pool, from), target);
      undo.add('rename the volume back', () => rename(target, this.volumePath(pool, from)));
      await moveIfNeeded(trees, this.snapshotsPath(pool, from), this.snapshotsPath(pool, to));
    });
  }

  async finishRename(pool: PoolSpec, from: VolumeRef, to: VolumeRef): Promise<void> {
    // Both there: nothing was renamed yet, and what bears the other name is somebody else's.
    if ((await this.hasVolume(pool, from)) && (await this.hasVolume(pool, to))) return;
    const { trees } = await this.open(pool);
    await moveIfNeeded(trees, this.volumePath(pool, from), this.volumePath(pool, to));
    await moveIfNeeded(trees, this.snapshotsPath(pool, from), this.snapshotsPath(pool, to));
  }

  async createVolumeFromCopy(pool: PoolSpec, volume: VolumeSpec, source: CopySource, signal: AbortSignal): Promise<void> {
    const target = freeVolumePath(pool, volume);
    await this.snapshots.staged(pool, source, signal, async (staged) => {
      await this.check.admit(pool, volume, staged, 'pool');
      await fitContent(staged, volume, fileDisk(staged));
      if (volume.type !== 'custom') closeVolume(staged, volume);
      renameSync(staged, target);
    });
  }

  async deleteVolume(pool: PoolSpec, volume: VolumeRef): Promise<void> {
    const { trees } = await this.open(pool);
    await this.snapshots.requireNone(pool, volume);
    await this.files.end(this.volumePath(pool, volume));
    await trees.discard(this.volumePath(pool, volume));
  }

  snapshotsPath(pool: PoolSpec, volume: VolumeRef): string {
    return snapshotsPath(pool, volume);
  }

  snapshotPath(pool: PoolSpec, snapshot: SnapshotRef): string {
    return snapshotPath(pool, snapshot);
  }

  reachSnapshot(pool: PoolSpec, snapshot: SnapshotRef): Promise<string> {
    return Promise.resolve(snapshotPath(pool, snapshot));
  }

  listSnapshots(pool: PoolSpec, volume: VolumeRef): Promise<string[]> {
    return this.snapshots.list(pool, volume);
  }

  createSnapshot(pool: PoolSpec, snapshot: SnapshotRef, signal: AbortSignal, source?: CopySource | Fill): Promise<void> {
    const { type, diskName } = snapshot;
    return this.snapshots.create(pool, snapshot, source ?? { pool, from: { type, diskName } }, signal);
  }

  renameSnapshot(pool: PoolSpec, from: SnapshotRef, newName: string): Promise<void> {
    return this.snapshots.rename(pool, from, newName);
  }

  rewriteSnapshot(pool: PoolSpec, snapshot: SnapshotRef, work: (directory: string) => Promise<void>): Promise<void> {
    return work(snapshotPath(pool, snapshot));
  }

  deleteSnapshot(pool: PoolSpec, snapshot: SnapshotRef): Promise<void> {
    return this.snapshots.delete(pool, snapshot);
  }

  restoreSnapshot(pool: PoolSpec, snapshot: SnapshotRef, signal: AbortSignal): Promise<void> {
    return this.snapshots.restore(pool, snapshot, signal);
  }

  replaceVolume(pool: PoolSpec, volume: VolumeRef, source: CopySource, signal: AbortSignal): Promise<void> {
    return this.snapshots.replace(pool, volume, source, signal);
  }

  finishRestore(pool: PoolSpec, volume: VolumeRef): Promise<void> {
    return this.snapshots.finishRestore(pool, volume);
  }

  undoRestore(pool: PoolSpec, volume: VolumeRef): Promise<void> {
    return this.snapshots.undoRestore(pool, volume);
  }

  async deleteImage(pool: PoolSpec, fingerprint: string): Promise<void> {
    const { images, spares } = await this.open(pool);
    await spares.drop(fingerprint);
    await images.remove(fingerprint);
  }

  openFiles(pool: PoolSpec, from: VolumeRef | SnapshotRef): Promise<Duplex> {
    return this.files.open(pool, from);
  }

  transferTypes(pool: PoolSpec): readonly TransferType[] {
    return [rsyncType(pool)];
  }

  sendOver(pool: PoolSpec, from: VolumeRef | SnapshotRef, order: SendOrder): Promise<void> {
    return this.transfer.send(pool, from, order);
  }

  receiveOver(pool: PoolSpec, volume: VolumeSpec, order: ReceiveOrder): Promise<void> {
    return this.transfer.receive(pool, volume, order, () => Promise.resolve());
  }

  /** Always undefined: without project quotas only a walk over the whole tree could tell. The stock daemon does the same. */
  usageBytes(_pool: PoolSpec, _volume: VolumeRef | SnapshotRef): Promise<number | undefined> {
    return Promise.resolve(undefined);
  }

  /** Resolves when nothing is left to do in the background: removals, spares. For tests and benchmarks. */
  async settled(pool: PoolSpec): Promise<void> {
    const open = await this.open(pool);
    await open.images.settled();
    await open.spares.settled();
    await open.trash.emptied();
  }

  private open(pool: PoolSpec): Promise<OpenPool> {
    let opening = this.pools.get(pool.path);
    if (opening === undefined) {
      opening = this.openPool(pool);
      this.pools.set(pool.path, opening);
      // What failed once is tried again by the next caller.
      opening.catch(() => this.pools.delete(pool.path));
    }
    return opening;
  }

  private async openPool(pool: PoolSpec): Promise<OpenPool> {
    makeFolder(pool.path, 0o711);
    const source = sourceOf(pool);
    if (source !== pool.path && !(await isSameDirectory(source, pool.path))) await bindMount(source, pool.path);
    makeFolders(pool);
    const staging = ownFolder(pool, STAGING);
    await spreadOverDisk(staging, this.options.onProblem);
    const trash = new Trash(ownFolder(pool, TRASH), (error) => this.options.onProblem('Failed to remove a volume', error));
    const trees = this.treesWith(trash);
    const images = new ImageCache(ownFolder(pool, FOLDERS.image), staging, trees, this.options.onProblem);
    const { clock, spares: limits, onProblem } = this.options;
    const spares = new SpareClones(staging, this.copier, trash, clock, limits, onProblem);
    // What is here was being made when the daemon died.
    for (const name of await readdir(staging))
      await reporting(onProblem, `Failed to remove "${join(staging, name)}"`, () => trash.discard(join(staging, name)));
    await trash.sweep();
    await this.snapshots.putBack(pool, trees, onProblem);
    await images.load();
    return { trash, trees, images, spares };
  }

  /** Trees are directories; whoever could write to a sealed one could as well unseal it. */
  private treesWith(trash: Trash): Trees {
    return {
      make: async (path) => mkdirSync(path, { mode: 0o700 }),
      disk: fileDisk,
      makeApart: (path) => trash.makeApart(path),
      copy: (source, path, signal) => copyVolume(this.copier, sourcePath(source), path, signal),
      clone: (from, path, signal) => this.copier.copy(from, path, { signal }),
      cloneImage: (image, path, signal) => this.copier.copy(image, path, { signal }),
      clonesAtOnce: false,
      freeze: () => Promise.resolve(false),
      seal: () => Promise.resolve(),
      rewrite: (path, work) => work(path),
      move: (from, to) => rename(from, to),
      reach: () => Promise.resolve(),
      discard: (path) => requireNoMounts(path).then(() => trash.discard(path)),
    };
  }

  private async close(path: string): Promise<void> {
    const opening = this.pools.get(path);
    if (opening === undefined) return;
    this.pools.delete(path);
    // The caller that opened the pool gets its failure.
    const open = await opening.catch(() => undefined);
    if (open === undefined) return;
    await open.spares.stop();
    await open.images.stop();
    await open.trash.stop();
  }

  /** Removes everything that is ours from the pool's directory, and the mount. */
  private async dismantle(pool: PoolSpec): Promise<void> {
    await this.close(pool.path);
    try {
      for (const folder of Object.keys(OWN_FOLDERS)) await removeTree(ownFolder(pool, folder));
      const isLast = (await othersIn(pool)).length === 0;
      if (isSharedPool(pool.config)) await removeTree(isLast ? join(pool.path, MEMBERS) : ownFolder(pool, ''));
      for (const folder of isLast ? Object.keys(CONTENT_FOLDERS) : []) await removeTree(join(pool.path, folder));
    } catch (error) {
      throw faultFrom('Failed to remove the storage pool', error);
    }
    await this.unmountPool(pool);
  }
}

const sourceOf = (pool: PoolSpec): string => {
  const source = pool.config['source'] ?? '';
  return source === '' ? pool.path : source;
};

/** Names of the other members that have a part in a pool. */
async function othersIn(pool: PoolSpec): Promise<string[]> {
  if (!isSharedPool(pool.config)) return [];
  return (await readdir(join(pool.path, MEMBERS))).filter((name) => name !== pool.member);
}

/** Whether both names lead to one directory of one file system, as a bind mount makes it. */
async function isSameDirectory(a: string, b: string): Promise<boolean> {
  const [first, second] = await Promise.all([stat(a), stat(b)]);
  return first.dev === second.dev && first.ino === second.ino;
}

/** @throws Fault `invalid`, in the stock daemon's words */
async function checkSource(pool: PoolSpec): Promise<void> {
  const source = sourceOf(pool);
  if (!(await isDirectory(source))) throw invalid(`Source path '${source}' doesn't exist`);
  const clean = normalize(source).replace(/(.)\/+$/, '$1');
  // INCUS_DIR/storage-pools/NAME
  const daemonFolder = dirname(dirname(pool.path));
  if ((clean === daemonFolder || clean.startsWith(`${daemonFolder}/`)) && clean !== pool.path) {
    throw invalid(`Source path '${clean}' is within the Incus directory`);
  }
  const names = await readdir(source);
  const isOthersToo = isSharedPool(pool.config) && names.includes(MEMBERS);
  if (names.length > 0 && !isOthersToo) throw invalid(`Source path '${source}' isn't empty`);
}

/**
 * Asks ext4 to put each tree made in the staging folder somewhere else on the disk. Without this a new tree lands where
 * the last deleted one was, and a file system without journal then walks over all inodes freed in the last minute for
 * each file it makes: seconds instead of fractions of one. Only a hint: other file systems do not know it.
 */
async function spreadOverDisk(folder: string, onProblem: OnProblem): Promise<void> {
  await runIfInstalled(['chattr', '-f', '+T', '--', folder], onProblem);
}
