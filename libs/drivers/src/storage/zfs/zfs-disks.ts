import { dirname, join } from 'node:path';
import { copyDisk } from '../../disk/disk-content.js';
import { DEVICE_LINK } from '../../disk/disk-file.js';
import { isLinked, linkDevice, unlinkDevices } from '../block/device-links.js';
import { diskAt, type DiskTrees } from '../block/disk-trees.js';
import type { VolumeSpec } from '../contract/specs.js';
import { makePlace } from '../block/mounted-places.js';
import { inSnapshots } from '../layout/volume-layout.js';
import { isPresent, readdir } from '../../host/lanes/files.js';
import { property, zfs } from './datasets.js';
import { ZfsTrees } from './zfs-trees.js';
import { AS_DISK, blockBytesOf, createZvol, hasBlockSize, reserveZvol, resizeZvol, roundedSize, showZvol } from './zvols.js';

/** Disks of one pool as ZFS volumes. Snapshots, clones and restores are those of datasets. */
export class ZfsDisks extends ZfsTrees implements DiskTrees {
  readonly fixedKeys = ['zfs.blocksize'];

  async resize(path: string, bytes: number, volume?: VolumeSpec): Promise<void> {
    if (!(await isPresent(path))) {
      await makePlace(path);
      await createZvol(this.datasetOf(path), bytes, blockBytesOf(this.pool, volume), AS_DISK);
      return this.mount(path);
    }
    await this.reach(path);
    const [dataset, device] = [await this.find(path), join(path, DEVICE_LINK)];
    await resizeZvol(dataset, device, await roundedSize(dataset, bytes));
  }

  override async cloneImage(image: string, path: string, signal: AbortSignal, volume?: VolumeSpec): Promise<void> {
    if (await hasBlockSize(await this.find(image), this.pool, volume)) return super.cloneImage(image, path, signal);
    await copyDisk(await showZvol(await this.find(image)), diskAt(this, path, volume), signal);
  }

  async configureDisk(path: string, volume: VolumeSpec, before?: VolumeSpec): Promise<void> {
    return reserveZvol(await this.find(path), this.pool, volume, before);
  }

  async usedBytes(path: string): Promise<number> {
    return Number(await property(await this.find(path), 'used'));
  }

  override async reach(path: string): Promise<void> {
    if (!(await isLinked(path))) await this.mount(path);
  }

  override async mount(path: string): Promise<void> {
    await linkDevice(path, await showZvol(await this.find(path)));
  }

  override optionsFor(): Promise<readonly string[]> {
    return Promise.resolve(AS_DISK);
  }

  override async hide(path: string): Promise<void> {
    for (const place of await unlinkDevices(path)) {
      if (!inSnapshots(this.pool, place)) continue;
      const [dataset = '', snapshot] = (await this.find(place)).split('@');
      // What can be seen is looked at by the host, and is in use as long. Hidden are all snapshots of a disk or none, and the device
      // of a hidden one may become that of another disk.
      if (snapshot !== undefined && !(await hasLinks(dirname(place)))) await zfs('inherit', 'snapdev', dataset);
    }
  }
}

async function hasLinks(folder: string): Promise<boolean> {
  for (const name of await readdir(folder)) if (await isLinked(join(folder, name))) return true;
  return false;
}
