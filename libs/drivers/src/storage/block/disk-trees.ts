import { randomBytes } from 'node:crypto';
import { basename, dirname, join, relative } from 'node:path';
import { Locks } from '@incus/base/locks.js';
import { invalid } from '@incus/base/fault.js';
import { bytesOf } from '../../host/disks/block-device.js';
import { DamagedTrees } from './damaged-trees.js';
import { copyDisk } from '../../disk/disk-content.js';
import { DEVICE_LINK, DISK_FILE, diskIn, fileDisk, ROUNDING_BYTES, type VolumeDisk } from '../../disk/disk-file.js';
import type { CopySource, PoolSpec, VolumeSpec } from '../contract/specs.js';
import { mountsIn, refuseForeign } from '../trees/foreign-objects.js';
import { type OnProblem, reporting } from '../programs/programs.js';
import { arrangeDiskPlaces, arrangePlaces, hasPlace, type Mountable } from './mounted-places.js';
import type { TreeLimits } from '../trees/back-end.js';
import { removeTree } from '../trees/tree-removal.js';
import { cloneBriefly, type FileTrees, type ForeignObject, type ForeignSearch, type Trees } from '../trees/trees.js';
import { requireUnchanged } from '../config/volume-config.js';
import { copyBesideDisk, isDisk, stateBytesOf } from '../layout/volume-content.js';
import { disksOf, FORMER, inSnapshots, sourcePath, STAGING, STEPS } from '../layout/volume-layout.js';
import { isPresent, lstat, mkdir, readdir, readFile, realpath, rm, rmdir, syncPath } from '../../host/lanes/files.js';
import { change, completeStep, runStep } from '../../host/lanes/steps.js';
import { ifPresent } from '../../host/files/if-present.js';
import { removeIfEmpty } from '../trees/tree-paths.js';
import { matching } from '../trees/matching.js';

/** Trees that are disks. Their paths are those of their volumes, in the places of {@link disksOf}. */
export interface DiskTrees extends FileTrees {
  /** Keys that cannot change once a disk exists. */
  readonly fixedKeys: readonly string[];
  /** Makes a disk, or gives it another size, rounded up to what the pool can do. @param volume What it will be, where that is known. */
  resize(path: string, bytes: number, volume?: VolumeSpec): Promise<void>;
  /** Applies the volume's keys other than its size. @param before Undefined for a new disk. */
  configureDisk?(path: string, volume: VolumeSpec, before?: VolumeSpec): Promise<void>;
  /** What would be free if the disk were removed; undefined when nobody counts. */
  usedBytes(path: string): Promise<number | undefined>;
}

/** Makes and sizes the disk at a place. */
export function diskAt(disks: DiskTrees, place: string, volume?: VolumeSpec): VolumeDisk {
  const device = (): Promise<string> => realpath(join(place, DEVICE_LINK));
  const resized = async (bytes: number): Promise<string> => {
    await disks.resize(place, bytes, volume);
    return device();
  };
  return {
    file: undefined,
    fit: async (bytes) => {
      if (!(await isPresent(place))) return resized(bytes);
      const missing = bytes - (await bytesOf(await device()));
      if (missing <= -ROUNDING_BYTES) throw invalid('Block volumes cannot be shrunk');
      return missing <= 0 ? await device() : resized(bytes);
    },
    renew: async (bytes) => {
      await disks.discard(place);
      return resized(bytes);
    },
    cut: async (bytes) => void (await resized(bytes)),
  };
}

/**
 * Trees of files together with their disks, which are devices of the pool. A VM has both, a custom volume is one or the
 * other: then its directory is empty, and only says that it is there. The directory of a volume comes last and goes first where that
 * decides what there is; where a crash may come in between, a record says what was being done.
 */
export class TreesWithDisks implements Trees, TreeLimits {
  readonly clonesAtOnce: boolean;
  readonly snapshotsAtomically: boolean;
  readonly areMounts = true;
  protected readonly damaged: DamagedTrees;
  /** Staged trees that will be disks. */
  private readonly bare = new Set<string>();
  /** Failed steps that could not be taken back, by their records: see {@link rejoinDisk}. */
  private readonly halfDone = new Map<string, Step>();
  private readonly rejoining = new Locks();
  /** The future volume of each staged tree, if known. */
  protected readonly planned = new Map<string, VolumeSpec>();

  constructor(
    protected readonly pool: PoolSpec,
    private readonly files: FileTrees,
    private readonly disks: DiskTrees,
    private readonly limits: TreeLimits,
    protected readonly onProblem: OnProblem,
  ) {
    this.damaged = new DamagedTrees(pool, (path) => this.reach(path), onProblem);
    this.clonesAtOnce = files.clonesAtOnce;
    this.snapshotsAtomically = files.snapshotsAtomically === true;
  }

  async make(path: string, volume?: VolumeSpec): Promise<void> {
    if (volume !== undefined && isDisk(volume)) this.planned.set(path, volume);
    if (volume?.type === 'custom' && isDisk(volume)) return this.makeBare(path);
    await this.files.make(path, volume?.type === 'virtual-machine' ? besideDisk(volume) : volume);
  }

  makeApart(path: string, volume?: VolumeSpec): Promise<void> {
    return this.files.makeApart(path, volume);
  }

  async clonesAtomically(from: string): Promise<boolean> {
    return !(await this.hasDisk(from)) && (await this.files.clonesAtomically?.(from)) === true;
  }

  async formatOf(path: string): Promise<VolumeSpec['config']> {
    return (await this.hasDisk(path)) ? {} : ((await this.files.formatOf?.(path)) ?? {});
  }

  async reservedBytes(path: string): Promise<number | undefined> {
    return (await this.hasDisk(path)) ? undefined : await this.files.reservedBytes?.(path);
  }

  async configure(path: string, volume: VolumeSpec, before?: VolumeSpec): Promise<void> {
    if ((await this.hasDisk(path)) && before !== undefined) requireUnchanged(before.config, volume.config, this.disks.fixedKeys);
    if (await this.hasDisk(path)) await this.disks.configureDisk?.(this.placeOf(path), volume, before);
    if (!(await this.isBare(path))) await this.limits.configure?.(path, volume, before);
  }

  async disk(path: string): Promise<VolumeDisk> {
    const isFile = (await ifPresent(lstat(join(path, DISK_FILE))))?.isFile() === true;
    return isFile ? fileDisk(path) : diskAt(this.disks, this.placeOf(path), this.planned.get(path));
  }

  async copy(source: CopySource, path: string, signal: AbortSignal, volume?: VolumeSpec): Promise<void> {
    const from = sourcePath(source);
    if (source.pool.path === this.pool.path) return this.clone(from, path, signal);
    const disk = await diskIn(from);
    if (disk === undefined) return this.files.copy(source, path, signal, volume);
    const { type } = source.from;
    await this.make(path, { content: 'block', diskName: '', config: {}, ...volume, type });
    if (type !== 'custom') await copyBesideDisk(from, path);
    await copyDisk(disk, await this.disk(path), signal);
  }

  clone(from: string, path: string, signal: AbortSignal): Promise<void> {
    return this.cloneParts(from, path, (trees, source, target) => trees.clone(source, target, signal));
  }

  cloneBriefly(from: string, path: string, signal: AbortSignal): Promise<void> {
    return this.cloneParts(from, path, (trees, source, target) => cloneBriefly(trees, source, target, signal));
  }

  protected async cloneParts(from: string, path: string, clone: ClonePart): Promise<void> {
    await this.activate(from);
    if (await this.hasDisk(from)) {
      await this.flush(from);
      await clone(this.disks, this.placeOf(from), this.placeOf(path));
    }
    if (await this.isBare(from)) await this.makeBare(path);
    else await clone(this.files, from, path);
  }

  /** Beside a disk there are few files. */
  async cloneImage(image: string, path: string, signal: AbortSignal, volume?: VolumeSpec): Promise<void> {
    await this.activate(image);
    const hasDisk = await this.hasDisk(image);
    if (hasDisk) await this.disks.cloneImage(this.placeOf(image), this.placeOf(path), signal, volume);
    await this.files.cloneImage(image, path, signal, hasDisk && volume !== undefined ? besideDisk(volume) : volume);
  }

  async freeze(source: CopySource, path: string): Promise<boolean> {
    const from = sourcePath(source);
    if (source.pool.path === this.pool.path) await this.activate(from);
    if (source.pool.path !== this.pool.path || !(await this.hasDisk(from))) return this.files.freeze(source, path);
    await this.rejoinDisk(path);
    await this.flush(from);
    return this.journaled({ to: path }, async () => {
      if (!(await this.disks.freeze({ ...source, pool: disksOf(source.pool) }, this.placeOf(path)))) return false;
      if (await this.isBare(from)) await mkdir(path, { mode: 0o700 });
      else await this.files.freeze(source, path);
      return true;
    });
  }

  async seal(path: string): Promise<void> {
    if (await this.hasDisk(path)) await this.disks.seal(this.placeOf(path));
    if (!(await this.isBare(path))) await this.files.seal(path);
  }

  async rewrite(path: string, work: (path: string) => Promise<void>): Promise<void> {
    if (await this.isBare(path)) await work(path);
    else await this.files.rewrite(path, work);
  }

  async move(from: string, to: string, volume?: VolumeSpec): Promise<void> {
    await this.rejoinDisk(from, to);
    if (!this.damaged.has(from)) return this.moveParts(from, to, volume, (trees, ...args) => trees.move(...args));
    // A restore replaces a damaged volume, which cannot be mounted under its new name either.
    await this.damaged.delete(from);
    try {
      await this.moveParts(from, to, volume, async (trees, source, target) => {
        await trees.move(source, target, volume).catch(async (error: unknown) => {
          if ((await isPresent(source)) || !(await isPresent(target))) throw error;
        });
      });
    } finally {
      await this.damaged.add((await isPresent(from)) ? from : to);
    }
  }

  private async moveParts(from: string, to: string, volume: VolumeSpec | undefined, move: MovePart): Promise<void> {
    this.planned.delete(from);
    if (!(await this.hasDisk(from))) return move(this.files, from, to, volume);
    // The disk of a new volume may be younger than its limits.
    if (volume !== undefined) await this.disks.configureDisk?.(this.placeOf(from), volume);
    await this.journaled(await this.stepOf(from, to), async () => {
      const isBare = await this.isBare(from);
      await move(this.disks, this.placeOf(from), this.placeOf(to));
      if (isBare) await completeStep(change.rename(from, to));
      else await move(this.files, from, to, volume);
      this.bare.delete(from);
      await removeEmptyFolder(this.placeOf(from));
    });
  }

  async reach(path: string): Promise<void> {
    if (await this.hasDisk(path)) await this.disks.reach(this.placeOf(path));
    if (!(await this.isBare(path))) await this.files.reach(path);
  }

  async activate(path: string): Promise<void> {
    await this.rejoinDisk(path);
    await this.damaged.requireUsable(path);
  }

  async foreignObjects(paths: readonly string[], search: ForeignSearch): Promise<ForeignObject[]> {
    const files = await matching(paths, async (path) => !(await this.isBare(path)));
    const disks = await matching(paths, (path) => this.hasDisk(path));
    const restored = search.restored === undefined ? undefined : this.placeOf(search.restored);
    const places = disks.map((path) => this.placeOf(path));
    return [
      ...((await this.files.foreignObjects?.(files, search)) ?? []),
      ...((await this.disks.foreignObjects?.(places, { ...search, restored })) ?? []),
    ];
  }

  async asForeign(path: string): Promise<ForeignObject[]> {
    const ofDisk = (await this.hasDisk(path)) ? await this.disks.asForeign?.(this.placeOf(path)) : [];
    return [...(ofDisk ?? []), ...(((await this.isBare(path)) ? [] : await this.files.asForeign?.(path)) ?? [])];
  }

  async carrySettings(former: string, path: string): Promise<void> {
    if ((await this.hasDisk(former)) && (await this.hasDisk(path)))
      await this.disks.carrySettings?.(this.placeOf(former), this.placeOf(path));
    if (!(await this.isBare(former)) && !(await this.isBare(path))) await this.files.carrySettings?.(former, path);
  }

  async discard(path: string): Promise<void> {
    await this.rejoinDisk(path);
    this.planned.delete(path);
    const hasDisk = await this.hasDisk(path);
    const isBare = await this.isBare(path);
    // For both parts at once: a VM must not lose one and keep the other.
    if (!path.startsWith(join(this.pool.path, STAGING)) && (await hasPlace(path))) {
      const found = [...(await mountsIn([path], this)), ...(await this.foreignObjects([path], { setsAside: true }))];
      refuseForeign(`remove "${relative(this.pool.path, path)}"`, found);
    }
    await this.damaged.delete(path);
    // The files of a former content go first, so that recovery never restores a partly removed one.
    const isFormer = dirname(path) === join(this.pool.path, FORMER);
    const files = async (): Promise<void> => (isBare ? removeBare(path) : this.files.discard(path));
    if (isFormer) await files();
    if (hasDisk) await this.discardDisk(this.placeOf(path));
    if (!isFormer) await files();
    this.bare.delete(path);
  }

  async limit(path: string, bytes: number | undefined, volume?: VolumeSpec): Promise<void> {
    if (await this.isBare(path)) return;
    await this.limits.limit(path, bytes, volume);
  }

  async limitOf(path: string): Promise<number | undefined> {
    return (await this.isBare(path)) ? undefined : this.limits.limitOf(path);
  }

  async exclusiveBytes(path: string): Promise<number | undefined> {
    const parts = [
      ...((await this.hasDisk(path)) ? [await this.disks.usedBytes(this.placeOf(path))] : []),
      ...((await this.isBare(path)) ? [] : [await this.limits.exclusiveBytes(path)]),
    ];
    return parts.includes(undefined) ? undefined : parts.reduce<number>((sum, bytes = 0) => sum + bytes, 0);
  }

  /**
   * Makes the places of everything that was found in the pool, and finishes what a crash interrupted.
   * @param files Places of trees with files. @param disks Places of disks.
   * @returns Whether places have changed by that: then the pool has to be looked through again
   */
  async arrange(files: ReadonlyMap<string, Mountable | undefined>, disks: readonly string[]): Promise<boolean> {
    await arrangeDiskPlaces(disksOf(this.pool), disks);
    const onDamage = (path: string, error: unknown): Promise<void> => this.damaged.add(path, error);
    await arrangePlaces(this.pool, new Map([...files, ...emptyPlaces(this.pool, disks)]), { onDamage, onProblem: this.onProblem });
    for (const place of disks.filter((one) => !inSnapshots(this.pool, one) && this.isLinkedAtMount(one))) {
      const path = join(this.pool.path, relative(disksOf(this.pool).path, place));
      await this.disks.reach(place).catch((error: unknown) => onDamage(path, error));
    }
    return this.finishSteps();
  }

  /**
   * After a crash, when everything has its place: brings volumes and their disks together again.
   * @returns Whether places have changed by that
   */
  async finishSteps(): Promise<boolean> {
    const folder = join(this.pool.path, STEPS);
    let hasChanged = false;
    for (const name of (await isPresent(folder)) ? await readdir(folder) : []) {
      await reporting(this.onProblem, `Failed to finish the interrupted step "${join(folder, name)}"`, async () => {
        // An incomplete record means that the step had not begun.
        if (!name.endsWith('.new'))
          hasChanged = (await this.recover(JSON.parse(await readFile(join(folder, name), 'utf8')) as Step)) || hasChanged;
        await rm(join(folder, name));
      });
    }
    // A disk that could not be moved back looks like a former one.
    if ((await isPresent(folder)) && (await readdir(folder)).length > 0) return hasChanged;
    const former = join(disksOf(this.pool).path, FORMER);
    for (const name of await readdir(former)) {
      if (await isPresent(join(this.pool.path, FORMER, name))) continue;
      const place = join(former, name);
      await reporting(this.onProblem, `Failed to remove the former disk "${name}"`, async () => {
        refuseForeign(`remove "${name}"`, (await this.disks.foreignObjects?.([place], { setsAside: true })) ?? []);
        await this.disks.discard(place);
      });
    }
    return hasChanged;
  }

  /** Whether the disk at a place, which is no snapshot, is linked as soon as the pool is mounted. */
  protected isLinkedAtMount(_place: string): boolean {
    return true;
  }

  /** How a move is taken back if only the disk has moved. Undefined: the pool has its own way. */
  protected async stepOf(from: string, to: string): Promise<Step | undefined> {
    return { from, to };
  }

  /** Whether the disk at a place still belongs to the step that has left it there. */
  protected mayRecover(_place: string): Promise<boolean> {
    return Promise.resolve(true);
  }

  /** Before trees are used: a failed step may have left the disk of one at the place of a different one. */
  protected async rejoinDisk(...paths: readonly string[]): Promise<void> {
    for (const [recordFile, step] of this.halfDone) {
      const volumes = [step.from ?? step.to, step.to].map(volumeOf);
      if (!paths.some((path) => volumes.includes(volumeOf(relative(this.pool.path, path))))) continue;
      await this.rejoining.run(recordFile, async () => {
        if (this.halfDone.has(recordFile)) await this.recover(step);
        await rm(recordFile, { force: true });
        this.halfDone.delete(recordFile);
      });
    }
  }

  /** Takes back what was done to a disk alone. */
  private async recover({ from, to }: Step): Promise<boolean> {
    const path = join(this.pool.path, to);
    const place = this.placeOf(path);
    if (!(await this.hasDisk(path))) return false;
    const back = from === undefined ? undefined : this.placeOf(join(this.pool.path, from));
    if (back !== undefined && /^[^/]+-snapshots\/[^/]+$/.test(to)) {
      await this.recoverSnapshots(path, back);
      return true;
    }
    const isHalfDone = !(await hasPlace(path)) && (back === undefined || !(await isPresent(back)));
    if (!isHalfDone || !(await this.mayRecover(place))) return false;
    await (back === undefined ? this.discardDisk(place) : this.disks.move(place, back));
    return true;
  }

  /** LVM renames the snapshots of a volume one by one, so any number of disks may be ahead of their files. */
  private async recoverSnapshots(path: string, back: string): Promise<void> {
    const place = this.placeOf(path);
    if (!(await hasPlace(path)) && !(await isPresent(back))) return this.disks.move(place, back);
    for (const name of await readdir(place))
      if (!(await isPresent(join(path, name))) && !(await isPresent(join(back, name))))
        await this.disks.move(join(place, name), join(back, name));
    if ((await readdir(place)).length === 0) await rmdir(place);
  }

  /** Flushes the writes of a running VM to its disk. */
  async flush(path: string): Promise<void> {
    const link = join(this.placeOf(path), DEVICE_LINK);
    if (inSnapshots(this.pool, path) || !(await isPresent(link))) return;
    await syncPath(link);
  }

  placeOf(path: string): string {
    return join(disksOf(this.pool).path, relative(this.pool.path, path));
  }

  private hasDisk(path: string): Promise<boolean> {
    return isPresent(this.placeOf(path));
  }

  /** Whether a tree, or the trees in a directory of snapshots, are disks and nothing else. */
  private async isBare(path: string): Promise<boolean> {
    const [folder = '', name = ''] = relative(this.pool.path, path).split('/');
    const isCustom = folder === 'custom' || folder === 'custom-snapshots' || (folder === FORMER && name.startsWith('custom.'));
    return this.bare.has(path) || (isCustom && (await this.hasDisk(path)));
  }

  private async makeBare(path: string): Promise<void> {
    await mkdir(path, { mode: 0o700 });
    this.bare.add(path);
  }

  private async discardDisk(place: string): Promise<void> {
    await this.disks.discard(place);
    await removeEmptyFolder(place);
  }

  private async journaled<T>(paths: Step | undefined, work: () => Promise<T>): Promise<T> {
    if (paths === undefined) return work();
    const { from, to } = paths;
    const recordFile = join(this.pool.path, STEPS, randomBytes(8).toString('hex'));
    const inPool = (path: string): string => relative(this.pool.path, path);
    const step: Step = { to: inPool(to), ...(from === undefined ? {} : { from: inPool(from) }) };
    await runStep(
      change.mkdir(dirname(recordFile), { recursive: true, mode: 0o700 }),
      change.writeFile(`${recordFile}.new`, JSON.stringify(step), { flush: true }),
      change.rename(`${recordFile}.new`, recordFile),
    );
    try {
      const result = await work();
      await completeStep(change.unlink(recordFile));
      return result;
    } catch (error) {
      this.halfDone.set(recordFile, step);
      await this.rejoinDisk(to);
      throw error;
    }
  }
}

/** Directories of custom volumes that are disks, and of their snapshots. @param places Of all disks. */
export function emptyPlaces(pool: PoolSpec, places: readonly string[]): Map<string, undefined> {
  const paths = places.map((place) => relative(disksOf(pool).path, place));
  return new Map(
    paths.filter((path) => /^(custom|custom-snapshots|\.former\/custom\.)/.test(path)).map((path) => [join(pool.path, path), undefined]),
  );
}

/** Of a pool without volumes. */
export async function removeDiskPlaces(pool: PoolSpec): Promise<void> {
  for (const path of [disksOf(pool).path, join(pool.path, STEPS)]) if (await hasPlace(path)) await removeTree(path);
}

type ClonePart = (trees: FileTrees, from: string, to: string) => Promise<void>;
type MovePart = (trees: FileTrees, from: string, to: string, volume?: VolumeSpec) => Promise<void>;

export interface Step {
  /** Where a disk was. Undefined: it is made. */
  readonly from?: string;
  readonly to: string;
}

/** The volume of the files beside a VM's disk, whose size is `size.state`. */
const besideDisk = (volume: VolumeSpec): VolumeSpec => ({
  ...volume,
  type: 'virtual-machine',
  config: { ...volume.config, size: String(stateBytesOf(volume)) },
});

/** The directory of a volume's snapshots goes with the last of them. */
async function removeEmptyFolder(place: string): Promise<void> {
  const folder = dirname(place);
  if (basename(dirname(folder)).endsWith('-snapshots')) await removeIfEmpty(folder);
}

/** The same for a volume and its snapshots. @param path Relative to the pool. */
const volumeOf = (path: string): string => path.replace(/^([^/]+)-snapshots(\/[^/]+).*/, '$1$2');

async function removeBare(path: string): Promise<void> {
  if (await hasPlace(path)) await removeTree(path);
}
