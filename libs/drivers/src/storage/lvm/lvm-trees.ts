import { join } from 'node:path';
import { parseByteSize } from '@incus/api/values/units.js';
import { Fault, messageOf } from '@incus/base/fault.js';
import { bytesOf } from '../../host/disks/block-device.js';
import { runOk } from '../programs/programs.js';
import type { CopySource, VolumeSpec } from '../contract/specs.js';
import {
  clearRoot,
  copyImage,
  createOptionsOf,
  deviceBytesOf,
  fileSystemOf,
  format,
  formatOfDevice,
  mountDevice,
  mountOptionsOf,
  remountDevice,
  renumber,
  resizeFileSystem,
  typeOf,
  usedBytesAt,
  XFS_BYTES_MIN,
} from '../block/file-systems.js';
import { dropMountCopies, isMountPoint, makePlace, mountedType, movePlace, unmountPlace } from '../block/mounted-places.js';
import type { TreeLimits } from '../trees/back-end.js';
import type { Copier } from '../trees/tree-copy.js';
import { removeTree } from '../trees/tree-removal.js';
import type { FileTrees, ForeignObject } from '../trees/trees.js';
import { requireUnchanged } from '../config/volume-config.js';
import { inSnapshots, type PlacedPool, sourcePath, STAGING, stagingPath, storedAt } from '../layout/volume-layout.js';
import { isPresent, readdir, rmdir } from '../../host/lanes/files.js';
import { change, completeStep } from '../../host/lanes/steps.js';
import { matching } from '../trees/matching.js';
import { dependentsOf, foreignSnapshot } from './foreign-snapshots.js';
import {
  deviceOf,
  groupOf,
  HOLDS_FILES,
  isActive,
  isThin,
  listVolumesOf,
  looksLikeDisk,
  lvm,
  ownerOf,
  pathOfName,
  requireReadableName,
  STRIPE_KEYS,
  stripeOptions,
  thinPoolOf,
  volumeNameOf,
} from './logical-volumes.js';

/** Logical volumes are a whole number of these, as long as nobody chooses other extents. */
export const EXTENT_BYTES = 4 * 1024 ** 2;
/** Room for a file system around the disk of a VM. */
const OVERHEAD = 1.04;

/**
 * Trees of one pool as logical volumes, each with a file system and mounted on its directory. In a thin pool a clone is a snapshot
 * and takes a moment; otherwise it is a copy of the files, as in `dir` pools.
 */
export class LvmTrees implements FileTrees, TreeLimits {
  readonly clonesAtOnce: boolean;
  readonly snapshotsAtomically: boolean;

  constructor(
    protected readonly pool: PlacedPool,
    protected readonly copier: Copier,
  ) {
    this.clonesAtOnce = isThin(pool);
    this.snapshotsAtomically = isThin(pool);
  }

  async make(path: string, volume?: VolumeSpec): Promise<void> {
    await this.makeSized(path, this.bytesFor(parseByteSize(volume?.config['size'] ?? ''), volume), volume);
  }

  makeApart(path: string): Promise<void> {
    return this.make(path);
  }

  /** Clones of btrfs need a new UUID, and those of XFS may have to be made again to shrink. */
  async clonesAtomically(from: string): Promise<boolean> {
    return this.clonesAtOnce && (await mountedType(from)) === 'ext4';
  }

  formatOf(path: string): Promise<VolumeSpec['config']> {
    return formatOfDevice(this.pool, deviceOf(this.pool, path));
  }

  async reservedBytes(path: string): Promise<number | undefined> {
    return isThin(this.pool) ? undefined : await bytesOf(deviceOf(this.pool, path));
  }

  async configure(path: string, volume: VolumeSpec, before?: VolumeSpec): Promise<void> {
    if (before !== undefined) requireUnchanged(before.config, volume.config, ['block.filesystem', ...STRIPE_KEYS]);
    await remountDevice(deviceOf(this.pool, path), path, mountOptionsOf(this.pool, before), mountOptionsOf(this.pool, volume));
  }

  async copy(source: CopySource, path: string, signal: AbortSignal, volume?: VolumeSpec): Promise<void> {
    const from = sourcePath(source);
    if (source.pool.path === this.pool.path) return this.clone(from, path, signal);
    await this.make(path, volume);
    await this.copier.copy(from, path, { signal });
  }

  async clone(from: string, path: string, signal: AbortSignal): Promise<void> {
    signal.throwIfAborted();
    await this.reach(from);
    if (!this.clonesAtOnce) {
      const device = deviceOf(this.pool, from);
      await this.makeSized(path, await bytesOf(device), storedAt(this.pool, from), await typeOf(device));
      return this.copier.copy(from, path, { signal });
    }
    await this.snapshot(from, path);
    if ((await mountedType(from)) === 'btrfs') await renumber(deviceOf(this.pool, path));
    await this.reach(path);
  }

  /** Copies the files for another file system, and for a VM, which needs less room for them. */
  async cloneImage(image: string, path: string, signal: AbortSignal, volume?: VolumeSpec): Promise<void> {
    const type = fileSystemOf(this.pool, volume);
    // The image may have been formatted with other options.
    const isPlain = volume?.type !== 'virtual-machine' && createOptionsOf(this.pool, volume).length === 0;
    if (this.clonesAtOnce && isPlain && (await mountedType(image)) === type) return this.clone(image, path, signal);
    await this.make(path, volume);
    await copyImage(this.copier, image, path, deviceBytesOf(this.pool, volume), signal);
  }

  async freeze(source: CopySource, path: string): Promise<boolean> {
    if (!this.clonesAtOnce || source.pool.path !== this.pool.path) return false;
    await this.snapshot(sourcePath(source), path);
    return true;
  }

  /** A snapshot can only be read from now on. An image stays as it is: after a power cut its journal has to be played back. */
  async seal(path: string): Promise<void> {
    if (inSnapshots(this.pool, path)) await this.permit(path, 'r');
  }

  async rewrite(path: string, work: (path: string) => Promise<void>): Promise<void> {
    await this.hide(path);
    await this.permit(path, 'rw');
    await this.reach(path);
    await work(path);
    await this.hide(path);
    await this.seal(path);
  }

  async reach(path: string, volume = storedAt(this.pool, path)): Promise<void> {
    if (await isMountPoint(path)) return;
    const device = deviceOf(this.pool, path);
    if (!(await isActive(device))) await lvm('lvchange', '--activate', 'y', '--ignoreactivationskip', this.nameOf(path));
    await makePlace(path);
    const mount = (): Promise<void> => mountDevice(device, path, mountOptionsOf(this.pool, volume));
    try {
      await mount();
    } catch (error) {
      if (!inSnapshots(this.pool, path) || (await typeOf(device)) !== 'btrfs') throw error;
      // The snapshot still has the UUID of its volume, and btrfs refuses to mount both.
      await this.permit(path, 'rw');
      await renumber(device);
      await mount();
    }
  }

  /** Takes off what {@link reach} has put at a path and below. */
  protected hide(path: string): Promise<void> {
    return unmountPlace(path);
  }

  async move(from: string, to: string, volume?: VolumeSpec): Promise<void> {
    if (this.isFolder(from)) return this.moveFolder(from, to);
    await this.prepareName(from, to);
    // A write to a full thin pool fails only when it is flushed.
    if (from.startsWith(join(this.pool.path, STAGING))) await this.sync(from);
    await this.hide(from);
    try {
      await lvm('lvrename', groupOf(this.pool), volumeNameOf(this.pool, from), volumeNameOf(this.pool, to));
    } catch (error) {
      await this.reach(from);
      throw error;
    }
    await movePlace(from, to);
    if (!inSnapshots(this.pool, to)) await this.reach(to, volume ?? storedAt(this.pool, to) ?? storedAt(this.pool, from));
  }

  async foreignObjects(paths: readonly string[]): Promise<ForeignObject[]> {
    if (paths.length === 0) return [];
    const volumes = await listVolumesOf(groupOf(this.pool));
    const dependents = paths.flatMap((path) => dependentsOf(volumeNameOf(this.pool, path), volumes));
    const foreign = await matching(dependents, async ({ name }) => (await this.stockSnapshotAt(name)) === undefined);
    return foreign.map(({ name }) => foreignSnapshot(groupOf(this.pool), name));
  }

  async asForeign(path: string): Promise<ForeignObject[]> {
    return (await this.exists(path)) ? [foreignSnapshot(groupOf(this.pool), volumeNameOf(this.pool, path))] : [];
  }

  /** The path of a snapshot that a stock server made outside of a thin pool. */
  private async stockSnapshotAt(name: string): Promise<string | undefined> {
    const path = isThin(this.pool) ? undefined : pathOfName(this.pool, name);
    return path !== undefined && inSnapshots(this.pool, path) && (await isPresent(path)) ? path : undefined;
  }

  async discard(path: string): Promise<void> {
    if (!(await isPresent(path))) return;
    await this.hide(path);
    await dropMountCopies(this.pool, path);
    await this.freeSnapshots(path);
    try {
      await lvm('lvremove', '--force', this.nameOf(path));
    } catch (error) {
      if (await this.exists(path)) throw error;
    }
    // A staged path without a logical volume is a plain directory.
    if ((await readdir(path)).length === 0) await rmdir(path);
    else await removeTree(path);
  }

  async limit(path: string, bytes: number | undefined, volume?: VolumeSpec): Promise<void> {
    if (bytes === undefined) return;
    const device = deviceOf(this.pool, path);
    const [before, wanted] = [await bytesOf(device), this.bytesFor(bytes, volume)];
    if (wanted < before && path.startsWith(join(this.pool.path, STAGING)) && (await typeOf(device)) === 'xfs')
      return this.remake(path, wanted, volume);
    const program = wanted > before ? 'lvextend' : 'lvreduce';
    try {
      await resizeFileSystem(device, path, wanted, () => lvm(program, '--force', '--yes', '--size', `${wanted}b`, this.nameOf(path)));
    } finally {
      await this.reach(path);
    }
  }

  limitOf(path: string): Promise<number | undefined> {
    return bytesOf(deviceOf(this.pool, path));
  }

  /** LVM does not count shared blocks: this is what the file system uses. */
  async exclusiveBytes(path: string): Promise<number | undefined> {
    return inSnapshots(this.pool, path) ? undefined : usedBytesAt(path);
  }

  protected async permit(path: string, permission: 'r' | 'rw'): Promise<void> {
    await lvm('lvchange', '--permission', permission, this.nameOf(path)).catch((error: unknown) => {
      if (!/ is already (read.only|writable)/.test(messageOf(error))) throw error;
    });
  }

  /** More options for `lvcreate`. */
  protected creationOptions(): string[] {
    return [];
  }

  protected nameOf(path: string): string {
    return `${groupOf(this.pool)}/${volumeNameOf(this.pool, path)}`;
  }

  protected bytesFor(bytes: number, volume: VolumeSpec | undefined): number {
    const wanted = bytes || deviceBytesOf(this.pool);
    const least = fileSystemOf(this.pool, volume) === 'xfs' ? XFS_BYTES_MIN : 0;
    const room = volume?.type === 'virtual-machine' ? Math.max(wanted * OVERHEAD, least) : wanted;
    return Math.ceil(room / EXTENT_BYTES) * EXTENT_BYTES;
  }

  private async makeSized(path: string, bytes: number, volume?: VolumeSpec, type = fileSystemOf(this.pool, volume)): Promise<void> {
    await this.allocate(path, bytes, volume);
    await format(deviceOf(this.pool, path), type, isThin(this.pool), createOptionsOf(this.pool, volume));
    await this.reach(path);
    await clearRoot(path);
  }

  /** Makes the logical volume of a path. In a thin pool it reads as zeros. */
  protected async allocate(path: string, bytes: number, volume?: VolumeSpec): Promise<void> {
    const group = groupOf(this.pool);
    if (isThin(this.pool) && String(stripeOptions(this.pool, volume)) !== String(stripeOptions(this.pool)))
      throw new Fault('invalid', 'lvm.stripes cannot be used with thin pool volumes. Create the pool with volume.lvm.stripes');
    const size = isThin(this.pool)
      ? ['--thin', '--virtualsize', `${bytes}b`, `${group}/${thinPoolOf(this.pool)}`]
      : ['--size', `${bytes}b`, ...stripeOptions(this.pool, volume), group];
    await this.create(path, '--yes', '--wipesignatures', 'y', ...size);
  }

  private async create(path: string, ...options: readonly string[]): Promise<void> {
    requireReadableName(this.pool, path);
    const name = volumeNameOf(this.pool, path);
    const tags = [ownerOf(this.pool), ...(looksLikeDisk(this.pool, path) ? [HOLDS_FILES] : [])];
    const isNew = !(await isPresent(path));
    await makePlace(path);
    try {
      await lvm('lvcreate', '--name', name, ...tags.flatMap((tag) => ['--addtag', tag]), ...this.creationOptions(), ...options);
    } catch (error) {
      // With its directory, the clean-up would remove the logical volume that had the name before.
      if (isNew && (messageOf(error).includes('already exists') || !(await this.exists(path)))) await completeStep(change.rmdir(path));
      throw error;
    }
  }

  /** Before a rename: the next start must find the logical volume under its new name. */
  private async prepareName(from: string, to: string): Promise<void> {
    requireReadableName(this.pool, to);
    if (looksLikeDisk(this.pool, to)) await lvm('lvchange', '--addtag', HOLDS_FILES, this.nameOf(from));
  }

  /** A clone of an image whose file system only grows: the new volume gets copies of its files. */
  private async remake(path: string, bytes: number, volume: VolumeSpec | undefined): Promise<void> {
    const smaller = `${path}-smaller`;
    try {
      await this.makeSized(smaller, bytes, volume);
      await this.copier.copy(path, smaller, {});
      await this.discard(path);
      await this.move(smaller, path);
    } catch (error) {
      await this.discard(smaller);
      throw error;
    }
  }

  protected async snapshot(from: string, path: string): Promise<void> {
    // Device mapper flushes the other file systems itself.
    if ((await mountedType(from)) === 'btrfs') await this.sync(from);
    // Snapshots are activated when they are read.
    const skip = inSnapshots(this.pool, path) ? 'y' : 'n';
    await this.create(path, '--snapshot', '--setactivationskip', skip, this.nameOf(from));
  }

  protected async sync(path: string): Promise<void> {
    try {
      await runOk(['sync', '--file-system', '--', path]);
    } catch (cause) {
      throw new Fault('internal', `Failed to write to the pool, which may be out of disk space: ${messageOf(cause)}`, {}, { cause });
    }
  }

  protected async exists(path: string): Promise<boolean> {
    const name = volumeNameOf(this.pool, path);
    return (await listVolumesOf(groupOf(this.pool))).some((volume) => volume.name === name);
  }

  /** Directories of snapshots: the directory of a volume, with a directory for each. */
  private isFolder(path: string): boolean {
    return /-snapshots\/[^/]+$/.test(path.slice(this.pool.path.length));
  }

  private async moveFolder(from: string, to: string): Promise<void> {
    for (const name of await readdir(from)) await this.prepareName(join(from, name), join(to, name));
    await this.hide(from);
    await makePlace(to);
    // Each directory follows its volume at once, so that a failure leaves them as a mount would find them.
    for (const name of await readdir(from)) {
      await lvm('lvrename', groupOf(this.pool), volumeNameOf(this.pool, join(from, name)), volumeNameOf(this.pool, join(to, name)));
      await completeStep(change.rename(join(from, name), join(to, name)));
    }
    await rmdir(from);
  }

  /** Snapshots that stock Incus made without a thin pool go with their volume: they become volumes themselves. */
  private async freeSnapshots(path: string): Promise<void> {
    if (isThin(this.pool)) return;
    const name = volumeNameOf(this.pool, path);
    for (const { name: snapshot, origin } of await listVolumesOf(groupOf(this.pool))) {
      const place = origin === name ? await this.stockSnapshotAt(snapshot) : undefined;
      if (place === undefined) continue;
      const staged = stagingPath(this.pool.path, 'freed');
      await this.clone(place, staged, new AbortController().signal);
      await this.discard(place);
      await this.move(staged, place);
    }
  }
}
