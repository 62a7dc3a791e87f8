import { parseByteSize } from '@incus/api/values/units.js';
import { Fault, messageOf } from '@incus/base/fault.js';
import { bytesOf, numberOf } from '../../host/disks/block-device.js';
import type { MountEntry } from '../../host/disks/mount.js';
import { SharedLock } from '../../host/shared-lock.js';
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
  usedBytesAt,
  XFS_BYTES_MIN,
} from '../block/file-systems.js';
import { isMountPoint, makePlace, unmountPlace } from '../block/mounted-places.js';
import { requireUnchanged } from '../config/volume-config.js';
import type { CopySource, PoolSpec, VolumeSpec } from '../contract/specs.js';
import { sourcePath, stagingPath, storedAt } from '../layout/volume-layout.js';
import { runOk } from '../programs/programs.js';
import type { TreeLimits } from '../trees/back-end.js';
import type { Copier } from '../trees/tree-copy.js';
import type { FileTrees } from '../trees/trees.js';
import { chown } from '../../host/lanes/files.js';
import { isLaneFault } from '../../host/lanes/lane.js';
import { RbdImages, type RbdParts } from './rbd-images.js';

const STEP_BYTES = 8192;

/** RBD images that hold a file system, each mounted on its directory. */
export class RbdFiles extends RbdImages implements FileTrees, TreeLimits {
  /** An unpacked image is mounted only while it is copied. */
  private readonly imageReads = new SharedLock();

  constructor(
    pool: PoolSpec,
    parts: RbdParts,
    private readonly copier: Copier,
  ) {
    super(pool, parts);
  }

  async make(path: string, volume?: VolumeSpec): Promise<void> {
    const device = await this.allocate(path, this.bytesFor(parseByteSize(volume?.config['size'] ?? ''), volume));
    await format(device, fileSystemOf(this.pool, volume), true, createOptionsOf(this.pool, volume));
    await this.attach(device, path, volume);
    await clearRoot(path);
  }

  makeApart(path: string, volume?: VolumeSpec): Promise<void> {
    return this.make(path, volume);
  }

  formatOf(path: string): Promise<VolumeSpec['config']> {
    return formatOfDevice(this.pool, this.deviceOf(path));
  }

  async copy(source: CopySource, path: string, signal: AbortSignal, volume?: VolumeSpec): Promise<void> {
    if (source.pool.path === this.pool.path) return this.clone(sourcePath(source), path, signal);
    await this.make(path, volume);
    await this.copier.copy(sourcePath(source), path, { signal });
  }

  /** Copies the files for a VM, which needs less room for them, for other options of `mkfs`, and for XFS, which cannot shrink. */
  async cloneImage(image: string, path: string, signal: AbortSignal, volume?: VolumeSpec): Promise<void> {
    const bytes = deviceBytesOf(this.pool, volume);
    const wouldShrink = fileSystemOf(this.pool, volume) === 'xfs' && bytes < deviceBytesOf(this.pool);
    if (volume?.type !== 'virtual-machine' && createOptionsOf(this.pool, volume).length === 0 && !wouldShrink)
      return this.cloneBriefly(image, path, signal, volume);
    await this.make(path, volume);
    await this.imageReads.exclusive(async () => {
      await this.reach(image);
      try {
        await copyImage(this.copier, image, path, bytes, signal);
      } finally {
        if (this.placeAt(image).kind === 'image') await this.hide(image);
      }
    });
  }

  /** Puts a copy of the files of a different member's volume into its directory. They stay below the volume's later mount. */
  async copyBorrowed(path: string): Promise<void> {
    const [view, { signal }] = [stagingPath(this.pool.path, 'view'), new AbortController()];
    try {
      await this.cloneBriefly(path, view, signal);
      await makePlace(path);
      await runOk(['cp', '--archive', '--sparse=always', '--no-target-directory', '--', view, path]);
    } finally {
      await this.discard(view);
    }
  }

  async configure(path: string, volume: VolumeSpec, before?: VolumeSpec): Promise<void> {
    if (before !== undefined) requireUnchanged(before.config, volume.config, ['block.filesystem']);
    await remountDevice(this.deviceOf(path), path, this.optionsOf(before), this.optionsOf(volume));
  }

  async limit(path: string, bytes: number | undefined, volume?: VolumeSpec): Promise<void> {
    if (bytes === undefined) return;
    const [device, wanted] = [this.deviceOf(path), this.bytesFor(bytes, volume)];
    const { kind, image } = this.placeAt(path);
    if (kind !== 'staged' && wanted === (await bytesOf(device))) await this.parts.content.confirmSize(image);
    try {
      await resizeFileSystem(device, path, wanted, () => this.parts.content.resize(image, wanted));
    } finally {
      await this.attach(device, path, volume);
    }
  }

  limitOf(path: string): Promise<number | undefined> {
    return bytesOf(this.deviceOf(path));
  }

  async isMountedAs(path: string, { device }: MountEntry): Promise<boolean> {
    return device === (await numberOf(this.deviceOf(path)));
  }

  /** What the file system uses. The kernel knows that without asking Ceph. */
  async exclusiveBytes(path: string): Promise<number | undefined> {
    return this.placeAt(path).kind === 'volume' && (await isMountPoint(path)) ? usedBytesAt(path) : undefined;
  }

  /** After a failed write, a file system refuses all further ones until it is mounted again. Not every kernel shows that in the mount table. */
  async hasFailed(path: string): Promise<boolean> {
    if (this.optionsOf(storedAt(this.pool, path)).split(',').includes('ro') || !(await isMountPoint(path))) return false;
    return chown(path, -1, -1).then(
      () => false,
      (error: NodeJS.ErrnoException) => {
        if (isLaneFault(error)) throw error;
        return ['EROFS', 'EIO'].includes(error.code ?? '');
      },
    );
  }

  protected async attach(device: string, path: string, volume: VolumeSpec | undefined): Promise<void> {
    if (await isMountPoint(path)) return;
    await makePlace(path);
    const { kind } = this.placeAt(path);
    await mountDevice(device, path, this.optionsOf(volume) + (kind === 'snapshot' || kind === 'image' ? ',ro' : ''));
  }

  protected detach(path: string): Promise<void> {
    return unmountPlace(path);
  }

  async flush(path: string): Promise<void> {
    try {
      if (await isMountPoint(path)) await runOk(['sync', '--file-system', '--', path]);
    } catch (cause) {
      throw new Fault('internal', `Failed to write to Ceph: ${messageOf(cause)}`, {}, { cause });
    }
  }

  protected prepareClone(device: string): Promise<void> {
    return renumber(device);
  }

  /** With `_netdev`, systemd unmounts the volume before it stops the network. */
  private optionsOf(volume: VolumeSpec | undefined): string {
    return `${mountOptionsOf(this.pool, volume)},_netdev`;
  }

  private bytesFor(bytes: number, volume: VolumeSpec | undefined): number {
    const least = volume?.type === 'virtual-machine' && fileSystemOf(this.pool, volume) === 'xfs' ? XFS_BYTES_MIN : 0;
    return Math.ceil(Math.max(bytes || deviceBytesOf(this.pool), least) / STEP_BYTES) * STEP_BYTES;
  }
}
