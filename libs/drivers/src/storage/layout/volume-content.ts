import { join } from 'node:path';
import { parseByteSize } from '@incus/api/values/units.js';
import { invalid } from '@incus/base/fault.js';
import { DISK_FILE, diskBytesIn, diskBytesOf, holdsDisk, ROUNDING_BYTES, type VolumeDisk } from '../../disk/disk-file.js';
import type { Fill, VolumeSpec } from '../contract/specs.js';
import { sizeOf } from '../config/volume-config.js';
import { chmod, mkdir, readdir } from '../../host/lanes/files.js';
import { copySmallTree } from '../../host/lanes/copy-tree.js';

/**
 * What instance volumes hold beside metadata and templates: `rootfs` with the files of a container, or the disk of a VM.
 */

/** The default `size.state`: space beside a VM's disk for its NVRAM and its saved state. */
const STATE_BYTES = 500 * 1024 ** 2;

/** The content of an empty volume. */
export const makeEmptyContent =
  (volume: VolumeSpec): Fill =>
  async (directory, disk) => {
    const rootfs = join(directory, 'rootfs');
    if (volume.type === 'container' && (await mkdir(rootfs, { recursive: true })) !== undefined) await chmod(rootfs, 0o755);
    if (isDisk(volume)) await disk.fit(diskBytesOf(volume.config));
  };

/** Copies what a VM's volume holds beside its disk into an empty directory. */
export async function copyBesideDisk(from: string, to: string): Promise<void> {
  for (const name of await readdir(from)) if (name !== DISK_FILE) await copySmallTree(join(from, name), join(to, name));
}

/** Whether the volume is a disk, or has one. */
export const isDisk = ({ type, content = 'filesystem' }: VolumeSpec): boolean => type === 'virtual-machine' || content !== 'filesystem';

/**
 * Gives the disk of a volume the size that it is to have: `size` in its configuration. Where no disk is yet, nothing happens.
 * @returns How many bytes the directory as a whole may hold; undefined: as many as there are.
 * @throws Fault `invalid` for a smaller disk.
 */
export async function fitContent(directory: string, volume: VolumeSpec, disk: VolumeDisk): Promise<number | undefined> {
  const bytes = sizeOf(volume.config);
  if (!isDisk(volume) || bytes === undefined) return bytes;
  const diskBytes = diskBytesOf(volume.config);
  if ((await holdsDisk(directory)) && diskBytes !== (await diskBytesIn(directory))) await disk.fit(diskBytes);
  return roomBeside(diskBytes, volume, disk);
}

/** As {@link fitContent}, for a disk from a different pool or server. It keeps the bytes that rounding added there: the guest may use them. */
export async function fitArrival(directory: string, volume: VolumeSpec, disk: VolumeDisk): Promise<number | undefined> {
  if (!isDisk(volume) || sizeOf(volume.config) === undefined || !(await holdsDisk(directory))) return fitContent(directory, volume, disk);
  const bytes = await diskBytesIn(directory);
  const excess = bytes - diskBytesOf(volume.config);
  return excess > 0 && excess < ROUNDING_BYTES ? roomBeside(bytes, volume, disk) : fitContent(directory, volume, disk);
}

/** As {@link fitContent}, for what was just cloned from an image: without `size` a disk gets the usual one, or keeps a larger one. */
export async function fitImageClone(directory: string, volume: VolumeSpec, disk: VolumeDisk): Promise<number | undefined> {
  if (volume.type !== 'virtual-machine') return fitContent(directory, volume, disk);
  if (!(await holdsDisk(directory))) throw invalid('The image has no VM disk');
  const [imageBytes, wantedBytes] = [await diskBytesIn(directory), diskBytesOf(volume.config)];
  if (imageBytes <= wantedBytes) await disk.fit(wantedBytes);
  else if (sizeOf(volume.config) !== undefined)
    throw invalid(`Source image size (${imageBytes}) exceeds specified volume size (${wantedBytes})`);
  return sizeOf(volume.config) === undefined ? undefined : roomBeside(wantedBytes, volume, disk);
}

/** A disk that is a file counts as part of its directory. */
function roomBeside(diskBytes: number, volume: VolumeSpec, disk: VolumeDisk): number | undefined {
  if (volume.type !== 'virtual-machine') return undefined;
  return (disk.file === undefined ? 0 : diskBytes) + stateBytesOf(volume);
}

export const stateBytesOf = (volume: VolumeSpec): number => parseByteSize(volume.config['size.state'] ?? '') || STATE_BYTES;
