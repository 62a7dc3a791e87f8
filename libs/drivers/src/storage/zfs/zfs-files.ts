import { isTrue } from '@incus/api/values/go-text.js';
import { isWithin } from '@incus/base/paths.js';
import { bytesOf } from '../../host/disks/block-device.js';
import { runOk } from '../programs/programs.js';
import type { VolumeSpec } from '../contract/specs.js';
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
  renumber,
  resizeFileSystem,
} from '../block/file-systems.js';
import { isMountPoint, makePlace } from '../block/mounted-places.js';
import { isDisk } from '../layout/volume-content.js';
import { inSnapshots, stagingPath, storedAt } from '../layout/volume-layout.js';
import { CONTENT_TYPE, type Dataset, datasetPart, property, zfs } from './datasets.js';
import { ZfsTrees } from './zfs-trees.js';
import { AS_DISK, blockBytesOf, createZvol, hasBlockSize, resizeZvol, roundedSize, showZvol } from './zvols.js';

const AS_FILE_SYSTEM = [...AS_DISK, '-o', `${CONTENT_TYPE}=filesystem`];

export const isBlockMode = (volume: VolumeSpec | undefined): boolean =>
  volume !== undefined && !isDisk(volume) && isTrue(volume.config['zfs.block_mode']);

/** Trees of files: datasets, or with `zfs.block_mode` ZFS volumes that hold another file system. */
export class ZfsFiles extends ZfsTrees {
  /** Pools without block mode save a command per step. */
  private hasZvols = false;
  /** Temporary clones through which snapshots are mounted, by mount point: replaying a journal needs a writable device. */
  private readonly views = new Map<string, string>();
  private readonly reaching = new Map<string, Promise<void>>();

  override remember(datasets: readonly Dataset[]): void {
    super.remember(datasets);
    this.hasZvols ||= datasets.some(({ isZvol }) => isZvol);
  }

  /** The device of a tree in block mode; undefined for a dataset. */
  async deviceAt(path: string): Promise<string | undefined> {
    const dataset = await this.find(path);
    return (await this.isZvol(dataset)) ? showZvol(dataset) : undefined;
  }

  async formatOf(path: string): Promise<VolumeSpec['config']> {
    const device = await this.deviceAt(path);
    return device === undefined ? {} : { 'zfs.block_mode': 'true', ...(await formatOfDevice(this.pool, device)) };
  }

  override async make(path: string, volume?: VolumeSpec): Promise<void> {
    if (!isBlockMode(volume)) return super.make(path, volume);
    this.hasZvols = true;
    const dataset = this.datasetOf(path);
    await makePlace(path);
    await createZvol(dataset, deviceBytesOf(this.pool, volume), blockBytesOf(this.pool, volume), AS_FILE_SYSTEM);
    await format(await showZvol(dataset), fileSystemOf(this.pool, volume), true, createOptionsOf(this.pool, volume));
    await this.mount(path);
    await clearRoot(path);
  }

  /** A clone has the block size of its image, and not every file system can shrink: such volumes get copies of the files. */
  override async cloneImage(image: string, path: string, signal: AbortSignal, volume?: VolumeSpec): Promise<void> {
    const device = await this.deviceAt(image);
    if (device === undefined) return super.cloneImage(image, path, signal);
    const bytes = deviceBytesOf(this.pool, volume);
    // The image may have been formatted with other options.
    const isPlain = createOptionsOf(this.pool, volume).length === 0;
    if (
      isPlain &&
      (await roundedSize(await this.find(image), bytes)) >= (await bytesOf(device)) &&
      (await hasBlockSize(await this.find(image), this.pool, volume))
    ) {
      await super.cloneImage(image, path, signal);
      return this.resize(path, await showZvol(await this.find(path)), bytes);
    }
    await this.make(path, volume);
    await copyImage(this.copier, image, path, bytes, signal);
  }

  /** Of a tree in block mode. */
  async resize(path: string, device: string, bytes: number): Promise<void> {
    const dataset = await this.find(path);
    const size = await roundedSize(dataset, bytes);
    try {
      await resizeFileSystem(device, path, size, () => resizeZvol(dataset, device, size));
    } finally {
      await this.reach(path);
    }
  }

  /** Concurrent readers of a snapshot share one mount. */
  override reach(path: string): Promise<void> {
    const reaching = this.reaching.get(path) ?? super.reach(path).finally(() => this.reaching.delete(path));
    this.reaching.set(path, reaching);
    return reaching;
  }

  override async mountNew(path: string): Promise<void> {
    const device = await this.deviceAt(path);
    if (device !== undefined) await renumber(device);
    await this.mount(path);
  }

  override async mountDataset(name: string, path: string, volume = storedAt(this.pool, path)): Promise<void> {
    if (!(await this.isZvol(name))) return super.mountDataset(name, path);
    await makePlace(path);
    const isSealed = name.includes('@') || (inSnapshots(this.pool, path) && (await property(name, 'readonly')) === 'on');
    if (!isSealed) return mountDevice(await showZvol(name), path, mountOptionsOf(this.pool, volume));
    await this.hide(path);
    const view = this.datasetOf(stagingPath(this.pool.path, 'view'));
    const clone = async (snapshot: string): Promise<void> => void (await zfs('clone', '-p', ...AS_FILE_SYSTEM, snapshot, view));
    await (name.includes('@') ? clone(name) : this.withSnapshot(path, clone));
    this.views.set(path, view);
    const device = await showZvol(view);
    await renumber(device);
    await mountDevice(device, path, 'ro');
  }

  override async hide(path: string): Promise<void> {
    await super.hide(path);
    for (const [place, view] of this.views) {
      if (!isWithin(place, path)) continue;
      await this.destroy(view);
      this.views.delete(place);
    }
  }

  override async optionsFor(source: string): Promise<readonly string[]> {
    return (await this.isZvol(source)) ? AS_FILE_SYSTEM : super.optionsFor(source);
  }

  /** Freezing empties the journal. One process also thaws, so that a crash of the daemon leaves nothing frozen. */
  protected override async flush(path: string): Promise<void> {
    if (inSnapshots(this.pool, path) || !(await this.isZvol(await this.find(path))) || !(await isMountPoint(path))) return;
    await runOk(['flock', this.pool.path, 'sh', '-c', 'fsfreeze --freeze "$0" && fsfreeze --unfreeze "$0"', path]);
  }

  private async isZvol(name: string): Promise<boolean> {
    return this.hasZvols && (await property(datasetPart(name), 'type')) === 'volume';
  }
}
