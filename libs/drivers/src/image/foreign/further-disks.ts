/**
 * The disks of an image besides the one that boots. They are qcow2 files behind the end of the boot disk's qcow2 file, where QEMU
 * does not look, and the first file of the metadata archive lists them. So the image stays one that every Incus server can store,
 * copy and launch, and its metadata stays small enough for the volume of a VM.
 */
import { pipeline } from 'node:stream/promises';
import { z } from 'zod';
import { invalid } from '@incus/base/fault.js';
import type { ImageArchives } from '../packing/image-unpack.js';
import type { CheckedDisk } from '../disks/disk-check.js';
import { hasAt, readEnds, SECTOR_BYTES } from '../disks/disk-format.js';
import { checkQcow2 } from '../disks/qcow2-check.js';
import type { FileRange } from '../disks/qemu-img.js';
import { BLOCK_BYTES, parseHeader } from '../archive/tar-format.js';
import { DISKS_MAX } from '../parsers/limits.js';
import { createReadStream, createWriteStream } from '../../host/lanes/streams.js';
import { rm, stat, truncate } from '../../host/lanes/files.js';

export const DISK_LIST = 'further-disks.json';

const sectors = z.int().positive().multipleOf(SECTOR_BYTES);
const DiskListSchema = z.array(z.union([z.object({ offset: sectors, length: sectors }), z.int().positive()])).max(DISKS_MAX);

/** A number is the size of an empty disk. */
export type ListedDisk = FileRange | number;

const wholeSectors = (bytes: number): number => Math.ceil(bytes / SECTOR_BYTES) * SECTOR_BYTES;

/** Moves a qcow2 file to the end of `rootfs`. */
export async function appendDisk(rootfs: string, disk: string, signal?: AbortSignal): Promise<FileRange> {
  const [offset, length] = [wholeSectors((await stat(rootfs)).size), wholeSectors((await stat(disk)).size)];
  const target = createWriteStream(rootfs, { flags: 'r+', start: offset });
  await pipeline(createReadStream(disk, { highWaterMark: 1024 * 1024 }), target, { signal });
  await truncate(rootfs, offset + length);
  await rm(disk);
  return { offset, length };
}

/** @returns The disks, checked; a number is the size of an empty one. @throws Fault `invalid` */
export async function furtherDisksOf({ metadataPath, rootfsPath: file }: ImageArchives): Promise<(CheckedDisk | number)[]> {
  if (file === undefined) return [];
  const { head } = await readEnds(metadataPath);
  if (!hasAt(head, 0, `${DISK_LIST}\0`)) return [];
  const { size } = await stat(file);
  const disks: (CheckedDisk | number)[] = [];
  for (const range of listIn(head)) {
    if (typeof range === 'number') disks.push(range);
    else if (range.offset + range.length > size) throw invalid('The disk file of the image is cut short: a further disk is missing');
    else disks.push({ file, format: 'qcow2', range, bytes: await checkQcow2({ file, range }) });
  }
  return disks;
}

function listIn(archive: Buffer): ListedDisk[] {
  try {
    const { size } = parseHeader(archive.subarray(0, BLOCK_BYTES));
    return DiskListSchema.parse(JSON.parse(archive.toString('utf8', BLOCK_BYTES, BLOCK_BYTES + size)));
  } catch {
    throw invalid(`The image has an invalid ${DISK_LIST}`);
  }
}
