import { readdir } from 'node:fs/promises';
import { join } from 'node:path';
import type { Duplex } from 'node:stream';
import { conflict, faultFrom } from '@incus/base/fault.js';
import { invariant } from '@incus/base/invariant.js';
import { Undo } from '@incus/base/undo.js';
import { ContentCheck } from './content-check.js';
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
} from './driver.js';
import { fitting } from './file-systems.js';
import { checkChange, checkPoolRemoval, requireNoVolumes } from './foreign-objects.js';
import type { OnProblem } from './programs.js';
import { ImageCache, type ImageVariant, unpackInto } from './image-cache.js';
import { TreeTransfer } from './transport/tree-transfer.js';
import { type ReceiveOrder, rsyncType, type SendOrder, type TransferableVolumes, type TransferType } from './transport/volume-transfer.js';
import { moveIfNeeded, TreeSnapshots } from './tree-snapshots.js';
import type { ForeignObject, Trees } from './trees.js';
import { presets, type Rules, validatePoolConfig, validateVolumeConfig } from './volume-config.js';
import { fitContent, fitImageClone, makeEmptyContent } from './volume-content.js';
import { checkLayout } from './layout-check.js';
import { VolumeFileServers } from './volume-file-servers.js';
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
  OWN_FOLDERS,
  snapshotPath,
  snapshotsPath,
  sourcePath,
  STAGING,
  stagingPath,
  volumePath,
} from './volume-layout.js';

export interface TreeDriverOptions {
  /** As for the `dir` driver: for copies from pools of other drivers. */
  readonly copier: readonly [string, ...string[]] | undefined;
  /** As for the `dir` driver. */
  readonly sidecar: string;
  /** Something in the background failed; nobody waits for it, so it only goes to the log. */
  readonly onProblem: OnProblem;
}

/** How much each tree of a pool may hold, and holds. */
export interface TreeLimits {
  /** @param bytes Undefined: no limit. */
  limit(path: string, bytes: number | undefined, volume?: VolumeSpec): Promise<void>;
  /** Applies the volume's keys other than its size. @param before Undefined for a new tree. */
  configure?(path: string, volume: VolumeSpec, before?: VolumeSpec): Promise<void>;
  /** Undefined without a limit. */
  limitOf(path: string): Promise<number | undefined>;
  /** Bytes that would be free if the tree were removed; undefined when nobody counts. */
  exclusiveBytes(path: string): Promise<number | undefined>;
}

/** A mounted pool, as its back end keeps it. */
export interface MountedTrees {
  readonly trees: Trees;
  readonly limits: TreeLimits;
}

/** Where the trees of one kind of pool are: what drivers differ in. */
export interface TreeBackEnd {
  readonly name: string;
  readonly version: string;
  readonly poolRules: Rules;
  readonly volumeRules: Rules;
  /** Whether unpacked images stay in the pool. Default: yes. */
  cachesImages?(pool: PoolSpec): boolean;
  /** For volumes that cannot be clones of the plain unpacked image. */
  imageVariant?(pool: PoolSpec, volume: VolumeSpec): ImageVariant | undefined;
  /** See `StorageDriver.fillPool`. */
  fill(pool: PoolSpec): Readonly<Record<string, string>>;
  /** Makes the file system, dataset or volume group of a new pool, whose directory is there. @returns the configuration to keep. */
  create(pool: PoolSpec, undo: Undo): Promise<Readonly<Record<string, string>>>;
  /** Of a pool that is mounted. */
  update(pool: PoolSpec, before: Readonly<Record<string, string>>): Promise<void>;
  /**
   * Makes everything in the pool's directory usable. What was being made or removed when the daemon died is gone. Safe to repeat.
   * @param onProblem For failures of single trees, which do not stop the pool.
   */
  mount(pool: PoolSpec, onProblem: OnProblem): Promise<MountedTrees>;
  /** Safe to repeat. */
  unmount(pool: PoolSpec): Promise<void>;
  /** Removes what stock servers do not understand: labels, and copies in the place of snapshots. The pool is not in use, but may be mounted. */
  disown?(pool: PoolSpec): Promise<void>;
  /** See `StorageDriver.boundSnapshots`. */
  boundSnapshots?(pool: PoolSpec): Promise<SnapshotRef[]>;
  /**
   * After a crash in the middle of {@link create}: whether it came so far that there may be volumes.
   * @throws what is wrong with a pool that is there and cannot be mounted, or with a loop file that holds anything else
   */
  isMade(pool: PoolSpec): Promise<boolean>;
  /** The objects of others that {@link remove} would destroy. Default: those of the pool's trees. */
  foreignObjects?(pool: PoolSpec): Promise<ForeignObject[]>;
  /** Whether {@link remove} leaves the file system that the pool's directory shows. Default: no. */
  outlivesPool?(pool: PoolSpec): boolean;
  /** Removes the pool, which is empty and may be mounted, and its directory. Safe to repeat. */
  remove(pool: PoolSpec): Promise<void>;
  resources(pool: PoolSpec): Promise<PoolResources>;
  /** Removes an empty folder, the pool's own directory or one in it. Safe to repeat. */
  removeFolder(path: string): Promise<void>;
}

/** What there is of one mounted pool. */
export interface OpenPool extends MountedTrees {
  readonly images: ImageCache;
  /** The configuration that the trees read. `updatePool` changes it in place. */
  readonly config: Record<string, string>;
}

/**
 * Pools whose volumes, snapshots and unpacked images are trees of their own, which are cloned at once: subvolumes, datasets or
 * logical volumes. Laid out as those of the stock daemon. As in `dir` pools, a tree gets its name in one step when it is complete.
 */
export class TreeDriver implements StorageDriver, TransferableVolumes {
  readonly name: string;
  readonly version: string;
  readonly remote = false;
  readonly showsImages = true;
  private readonly pools = new Map<string, Promise<OpenPool>>();
  private readonly files: VolumeFileServers;
  protected readonly snapshots: TreeSnapshots;
  protected readonly check: ContentCheck;
  private readonly transfer: TreeTransfer;

  constructor(
    private readonly backEnd: TreeBackEnd,
    protected readonly options: TreeDriverOptions,
  ) {
    this.name = backEnd.name;
    this.version = backEnd.version;
    const treesOf = async (pool: PoolSpec): Promise<Trees> => (await this.open(pool)).trees;
    this.files = new VolumeFileServers(options.sidecar);
    this.check = new ContentCheck(options.sidecar);
    this.snapshots = new TreeSnapshots(treesOf, this.files, this.check);
    this.transfer = new TreeTransfer(options.sidecar, treesOf, this.snapshots, this.check);
  }

  validatePool(config: Readonly<Record<string, string>>): void {
    validatePoolConfig(config, { ...this.backEnd.poolRules, ...presets(this.backEnd.volumeRules) });
  }

  validateVolume(type: VolumeType, config: Readonly<Record<string, string>>, name = '', content: VolumeContent = 'filesystem'): void {
    validateVolumeConfig(type, content, config, name, this.backEnd.volumeRules);
  }

  fillPool(pool: PoolSpec): Readonly<Record<string, string>> {
    return this.backEnd.fill(pool);
  }

  async createPool(pool: PoolSpec): Promise<Readonly<Record<string, string>>> {
    if (await isDirectory(pool.path)) throw conflict(`Storage pool directory "${pool.path}" already exists`);
    return Undo.run(async (undo) => {
      makeFolder(pool.path, 0o711);
      undo.add('remove the pool directory', () => this.backEnd.removeFolder(pool.path));
      const config = await this.backEnd.create(pool, undo);
      const made = { ...pool, config };
      undo.add('unmount the pool', () => this.unmountPool(made));
      await this.mountPool(made);
      return config;
    });
  }

  async updatePool(pool: PoolSpec, before: Readonly<Record<string, string>>): Promise<void> {
    const { config } = await this.open({ ...pool, config: before });
    await this.backEnd.update(pool, before);
    for (const key of Object.keys(config)) delete config[key];
    Object.assign(config, pool.config);
  }

  async deletePool(pool: PoolSpec): Promise<void> {
    if (await isDirectory(pool.path)) {
      await this.mountPool(pool);
      await this.empty(pool);
    }
    await this.files.end(pool.path);
    await this.close(pool.path);
    await this.backEnd.remove(pool);
  }

  async abandonPool(pool: PoolSpec): Promise<void> {
    if (await this.backEnd.isMade(pool)) {
      await this.mountPool(pool);
      await this.empty(pool);
    }
    await this.files.end(pool.path);
    await this.close(pool.path);
    await this.backEnd.remove(pool);
  }

  async mountPool(pool: PoolSpec): Promise<void> {
    await this.open(pool);
  }

  async unmountPool(pool: PoolSpec): Promise<void> {
    await this.files.end(pool.path);
    await this.close(pool.path);
    await this.backEnd.unmount(pool);
  }

  async boundSnapshots(pool: PoolSpec): Promise<SnapshotRef[]> {
    return (await this.backEnd.boundSnapshots?.(pool)) ?? [];
  }

  async releasePool(pool: PoolSpec): Promise<void> {
    await this.files.end(pool.path);
    await this.close(pool.path);
    await this.backEnd.disown?.(pool);
    await this.backEnd.unmount(pool);
  }

  /** Ends everything that runs in the background. Pools stay mounted; using one starts it again. */
  async stop(): Promise<void> {
    for (const path of [...this.pools.keys()]) {
      await this.files.end(path);
      await this.close(path);
    }
  }

  resources(pool: PoolSpec): Promise<PoolResources> {
    return this.backEnd.resources(pool);
  }

  volumePath(pool: PoolSpec, volume: VolumeRef): string {
    return volumePath(pool, volume);
  }

  hasVolume(pool: PoolSpec, volume: VolumeRef): Promise<boolean> {
    return isDirectory(volumePath(pool, volume));
  }

  async reachVolume(pool: PoolSpec, volume: VolumeRef): Promise<void> {
    await (await this.open(pool)).trees.requireUsable?.(volumePath(pool, volume));
  }

  async checkForeignObjects(pool: PoolSpec, target: VolumeRef | SnapshotRef, change: PlannedChange): Promise<void> {
    await checkChange((await this.open(pool)).trees, pool, target, change);
  }

  async listVolumes(pool: PoolSpec): Promise<VolumeRef[]> {
    await this.open(pool);
    return listVolumes(pool);
  }

  async createVolume(pool: PoolSpec, volume: VolumeSpec, signal: AbortSignal, fill?: Fill): Promise<void> {
    await this.staged(pool, volume, signal, async ({ trees, limits }, staged) => {
      await trees.make(staged, volume);
      // Before anything is written: what does not fit shall not get in.
      await limitTo({ trees, limits }, staged, volume);
      // Owner and mode of a custom volume may be part of the content.
      if (volume.type === 'custom') closeVolume(staged, volume);
      if (fill === undefined) await makeEmptyContent(volume)(staged, trees.disk(staged));
      else await this.check.fill(pool, volume, staged, trees.disk(staged), fill);
      await fitContent(staged, volume, trees.disk(staged));
    });
  }

  cachesImages(pool: PoolSpec): boolean {
    return this.backEnd.cachesImages?.(pool) ?? true;
  }

  async createVolumeFromImage(
    pool: PoolSpec,
    volume: VolumeSpec,
    image: ImageFiles,
    onProgress: (report: ProgressReport) => void,
    signal: AbortSignal,
  ): Promise<void> {
    invariant(/^[0-9a-f]{64}$/.test(image.fingerprint), 'a fingerprint is 64 hexadecimal digits');
    await this.staged(pool, volume, signal, async ({ images, trees, limits }, staged) => {
      const variant = this.backEnd.imageVariant?.(pool, volume);
      const clone = (): Promise<void> =>
        images.use({ ...image, variant }, onProgress, signal, (path) => trees.cloneImage(path, staged, signal, volume));
      // The packed disk of a unified image needs more room than a virtual machine has for files.
      const needsScratch = volume.type === 'virtual-machine' && image.rootfsPath === undefined;
      if (this.cachesImages(pool)) await clone();
      else if (needsScratch) {
        try {
          await clone();
        } finally {
          await images.settled();
          await images.remove(image.fingerprint);
        }
      } else {
        await trees.make(staged, volume);
        const bytes = (await limits.limitOf(staged)) ?? 0;
        await fitting(bytes, unpackInto(image, staged, trees.disk(staged), onProgress, signal));
      }
      await this.check.admit(pool, volume, staged, 'image');
      await limitTo({ trees, limits }, staged, volume, fitImageClone);
    });
  }

  async createVolumeFromCopy(pool: PoolSpec, volume: VolumeSpec, source: CopySource, signal: AbortSignal): Promise<void> {
    const open = await this.open(pool);
    const copy = async (_open: OpenPool, path: string): Promise<void> => {
      await open.trees.copy(source, path, signal, volume);
      await this.check.admit(pool, volume, path, 'pool');
      await limitTo(open, path, volume);
    };
    const isAtomic = source.pool.path === pool.path && (await open.trees.clonesAtomically?.(sourcePath(source))) === true;
    await this.staged(pool, volume, signal, copy, isAtomic);
  }

  async prepareVolume(pool: PoolSpec, volume: VolumeRef, ownerUid: number): Promise<void> {
    await this.reachVolume(pool, volume);
    await checkLayout(volumePath(pool, volume), volume);
    giveToInstance(volumePath(pool, volume), ownerUid);
  }

  async admitVolume(pool: PoolSpec, volume: VolumeRef): Promise<void> {
    await this.reachVolume(pool, volume);
    await this.check.admit(pool, volume, volumePath(pool, volume), 'pool');
  }

  async setSize(pool: PoolSpec, volume: VolumeSpec): Promise<void> {
    const { trees, limits } = await this.open(pool);
    const path = volumePath(pool, volume);
    await trees.requireUsable?.(path);
    await limits.limit(path, await fitContent(path, volume, trees.disk(path)), volume);
  }

  async updateVolume(pool: PoolSpec, volume: VolumeSpec, before: Readonly<Record<string, string>>): Promise<void> {
    const { limits } = await this.open(pool);
    await limits.configure?.(volumePath(pool, volume), volume, { ...volume, config: before });
  }

  async renameVolume(pool: PoolSpec, from: VolumeRef, to: VolumeRef): Promise<void> {
    invariant(from.type === to.type, 'a volume keeps its type');
    const target = freeVolumePath(pool, to);
    const { trees } = await this.open(pool);
    await checkChange(trees, pool, from, { action: 'rename' });
    for (const served of [volumePath(pool, from), snapshotsPath(pool, from)]) await this.files.end(served);
    await Undo.run(async (undo) => {
      await trees.move(volumePath(pool, from), target);
      undo.add('rename the volume back', () => trees.move(target, volumePath(pool, from)));
      await moveIfNeeded(trees, snapshotsPath(pool, from), snapshotsPath(pool, to));
    });
  }

  async finishRename(pool: PoolSpec, from: VolumeRef, to: VolumeRef): Promise<void> {
    const { trees } = await this.open(pool);
    // Both there: nothing was renamed yet, and what bears the other name is somebody else's.
    if ((await this.hasVolume(pool, from)) && (await this.hasVolume(pool, to))) return;
    await moveIfNeeded(trees, volumePath(pool, from), volumePath(pool, to));
    await this.snapshots.follow(pool, from, to);
  }

  async deleteVolume(pool: PoolSpec, volume: VolumeRef): Promise<void> {
    const { trees } = await this.open(pool);
    await this.snapshots.requireNone(pool, volume);
    await this.files.end(volumePath(pool, volume));
    await trees.discard(volumePath(pool, volume));
  }

  snapshotsPath(pool: PoolSpec, volume: VolumeRef): string {
    return snapshotsPath(pool, volume);
  }

  snapshotPath(pool: PoolSpec, snapshot: SnapshotRef): string {
    return snapshotPath(pool, snapshot);
  }

  async reachSnapshot(pool: PoolSpec, snapshot: SnapshotRef): Promise<string> {
    const path = snapshotPath(pool, snapshot);
    await (await this.open(pool)).trees.reach(path);
    return path;
  }

  listSnapshots(pool: PoolSpec, volume: VolumeRef): Promise<string[]> {
    return this.snapshots.list(pool, volume);
  }

  createSnapshot(pool: PoolSpec, snapshot: SnapshotRef, signal: AbortSignal, source?: CopySource | Fill): Promise<void> {
    const { type, diskName } = snapshot;
    return this.snapshots.create(pool, snapshot, source ?? { pool, from: { type, diskName } }, signal);
  }

  async snapshotsAtomically(pool: PoolSpec): Promise<boolean> {
    return (await this.open(pool)).trees.snapshotsAtomically === true;
  }

  renameSnapshot(pool: PoolSpec, from: SnapshotRef, newName: string): Promise<void> {
    return this.snapshots.rename(pool, from, newName);
  }

  async rewriteSnapshot(pool: PoolSpec, snapshot: SnapshotRef, work: (directory: string) => Promise<void>): Promise<void> {
    await (await this.open(pool)).trees.rewrite(snapshotPath(pool, snapshot), work);
  }

  deleteSnapshot(pool: PoolSpec, snapshot: SnapshotRef): Promise<void> {
    return this.snapshots.delete(pool, snapshot);
  }

  /** The volume's limit stays what it is: a new tree would have none. */
  async restoreSnapshot(pool: PoolSpec, snapshot: SnapshotRef, signal: AbortSignal): Promise<void> {
    await this.keepingLimit(pool, snapshot, () => this.snapshots.restore(pool, snapshot, signal));
  }

  async replaceVolume(pool: PoolSpec, volume: VolumeRef, source: CopySource, signal: AbortSignal): Promise<void> {
    await this.keepingLimit(pool, volume, () => this.snapshots.replace(pool, volume, source, signal));
  }

  finishRestore(pool: PoolSpec, volume: VolumeRef): Promise<void> {
    return this.snapshots.finishRestore(pool, volume);
  }

  undoRestore(pool: PoolSpec, volume: VolumeRef): Promise<void> {
    return this.snapshots.undoRestore(pool, volume);
  }

  async deleteImage(pool: PoolSpec, fingerprint: string): Promise<void> {
    const { images } = await this.open(pool);
    await images.remove(fingerprint);
  }

  async openFiles(pool: PoolSpec, from: VolumeRef | SnapshotRef): Promise<Duplex> {
    await ('snapshot' in from ? this.reachSnapshot(pool, from) : this.reachVolume(pool, from));
    return this.files.open(pool, from);
  }

  transferTypes(pool: PoolSpec): readonly TransferType[] {
    return [rsyncType(pool)];
  }

  async sendOver(pool: PoolSpec, from: VolumeRef | SnapshotRef, order: SendOrder): Promise<void> {
    if (!('snapshot' in from)) await this.reachVolume(pool, from);
    await this.transfer.send(pool, from, order);
  }

  async receiveOver(pool: PoolSpec, volume: VolumeSpec, order: ReceiveOrder): Promise<void> {
    const open = await this.open(pool);
    await this.transfer.receive(pool, volume, order, (staged) => limitTo(open, staged, volume));
  }

  async usageBytes(pool: PoolSpec, volume: VolumeRef | SnapshotRef): Promise<number | undefined> {
    const { limits } = await this.open(pool);
    return limits.exclusiveBytes('snapshot' in volume ? snapshotPath(pool, volume) : volumePath(pool, volume));
  }

  /** Resolves when nothing is left to do in the background. For tests and benchmarks. */
  async settled(pool: PoolSpec): Promise<void> {
    await (await this.open(pool)).images.settled();
  }

  /** Mounts a pool that is not, and finds everything in it. */
  protected open(pool: PoolSpec): Promise<OpenPool> {
    let opening = this.pools.get(pool.path);
    if (opening === undefined) {
      opening = this.openPool(pool);
      this.pools.set(pool.path, opening);
      // What failed once is tried again by the next caller.
      opening.catch(() => this.pools.delete(pool.path));
    }
    return opening;
  }

  private async keepingLimit(pool: PoolSpec, volume: VolumeRef, work: () => Promise<void>): Promise<void> {
    const { limits } = await this.open(pool);
    const path = volumePath(pool, volume);
    const bytes = await limits.limitOf(path);
    await work();
    const stored = pool.storedVolume?.(volume);
    try {
      if (stored !== undefined) await limits.configure?.(path, stored);
      if (bytes !== undefined && bytes !== (await limits.limitOf(path))) await limits.limit(path, bytes, stored);
    } catch (error) {
      await this.undoRestore(pool, volume);
      throw error;
    }
  }

  /** Makes a volume under a name that nobody knows and gives it its own when it is complete. @param isAtomic It gets its own at once. */
  private async staged(
    pool: PoolSpec,
    volume: VolumeSpec,
    signal: AbortSignal,
    make: (open: OpenPool, staged: string) => Promise<void>,
    isAtomic = false,
  ): Promise<void> {
    const open = await this.open(pool);
    const target = freeVolumePath(pool, volume);
    const staged = isAtomic ? target : stagingPath(pool, 'volume');
    signal.throwIfAborted();
    try {
      await make(open, staged);
      signal.throwIfAborted();
      // Owner and mode of a custom volume may be content, and are what they shall be.
      if (volume.type !== 'custom') closeVolume(staged, volume);
      if (!isAtomic) await open.trees.move(staged, target, volume);
    } catch (error) {
      await open.trees.discard(staged);
      throw error;
    }
  }

  private async openPool(pool: PoolSpec): Promise<OpenPool> {
    makeFolder(pool.path, 0o711);
    const config = { ...pool.config };
    const { trees, limits } = await this.backEnd.mount({ ...pool, config }, this.options.onProblem);
    const images = new ImageCache(join(pool.path, FOLDERS.image), join(pool.path, STAGING), trees, this.options.onProblem);
    await this.snapshots.putBack(pool, trees, this.options.onProblem);
    await images.load();
    return { trees, limits, images, config };
  }

  private async close(path: string): Promise<void> {
    const opening = this.pools.get(path);
    if (opening === undefined) return;
    this.pools.delete(path);
    // The caller that opened the pool gets its failure.
    const open = await opening.catch(() => undefined);
    await open?.images.stop();
  }

  /** Removes everything that is ours from the mounted pool. @throws Fault `conflict` when there are volumes or foreign objects */
  private async empty(pool: PoolSpec): Promise<void> {
    makeFolders(pool);
    await requireNoVolumes(pool);
    const { trees, images } = await this.open(pool);
    await images.settled();
    const [outlivesPool, inBackEnd] = [this.backEnd.outlivesPool?.(pool) === true, await this.backEnd.foreignObjects?.(pool)];
    await checkPoolRemoval(trees, pool, { outlivesPool, inBackEnd });
    await this.close(pool.path);
    try {
      for (const folder of Object.keys(OWN_FOLDERS))
        for (const name of await readdir(join(pool.path, folder))) await trees.discard(join(pool.path, folder, name));
      for (const folder of Object.keys({ ...CONTENT_FOLDERS, ...OWN_FOLDERS })) await this.backEnd.removeFolder(join(pool.path, folder));
    } catch (error) {
      throw faultFrom('Failed to remove the storage pool', error);
    }
  }
}

/** A new tree has no limit of its own accord. */
export async function limitTo({ trees, limits }: MountedTrees, path: string, volume: VolumeSpec, fit = fitContent): Promise<void> {
  const bytes = await fit(path, volume, trees.disk(path));
  if (bytes !== undefined) await limits.limit(path, bytes, volume);
  await limits.configure?.(path, volume);
}
