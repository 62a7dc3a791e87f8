/** Conversions between disk files and the raw disks of volumes. */
import { basename, dirname } from 'node:path';
import { Fault } from '@incus/base/fault.js';
import { NOBODY } from '../../host/programs/confinement.js';
import { bytesOfDisk, type VolumeDisk } from '../../disk/disk-file.js';
import { chmod, chown, lstat, readFile, rm, writeFile } from '../../host/lanes/files.js';
import { type CheckedDisk, checkDisk } from './disk-check.js';
import { unreadable } from './disk-faults.js';
import { HEAD_BYTES, SECTOR_BYTES } from './disk-format.js';
import { type ConversionOptions, inputOf, qemuImg, type QemuImgOptions } from './qemu-img.js';

export type { ConversionOptions };

/**
 * Writes the disk of an image as a raw one that takes no space for what is empty.
 *
 * @param disk The new one. On failure it is there in part: the caller removes the volume.
 * @throws Fault `invalid` for a damaged image
 */
export async function unpackDisk(file: string, disk: VolumeDisk, options: ConversionOptions = {}): Promise<void> {
  await writeDisk(await checkDisk(file, options.signal), disk, options);
}

/** As {@link unpackDisk}. */
export async function writeDisk(source: CheckedDisk, disk: VolumeDisk, options: ConversionOptions = {}): Promise<void> {
  // Just made, so it reads as zeros.
  const target = await disk.renew(source.bytes);
  const args = ['-n', '--target-is-zero', '-O', 'raw', inputOf(source)];
  await convert(source, args, target, { ...options, isDevice: disk.file === undefined });
}

/** Writes a disk in qcow2 format, as images hold it. @param target A new file, in a directory of the caller's own. */
export async function writeQcow2(
  source: CheckedDisk,
  target: string,
  options: Pick<QemuImgOptions, 'onProgress' | 'signal' | 'fileBytesMax'>,
): Promise<void> {
  await writeFile(target, '', { flag: 'wx', mode: 0o600 });
  // qemu-img joins its inputs.
  const zeros =
    source.addedBytes === undefined ? [] : [`json:${JSON.stringify({ driver: 'null-co', size: source.addedBytes, 'read-zeroes': true })}`];
  await convert(source, ['-O', 'qcow2', inputOf(source), ...zeros], target, options);
}

/** The first {@link HEAD_BYTES} of a disk. @param scratch As `target` of {@link writeQcow2}. */
export async function readDiskHead(source: CheckedDisk, scratch: string, signal?: AbortSignal): Promise<Buffer> {
  await writeFile(scratch, '', { flag: 'wx', mode: 0o600 });
  const bytes = Math.min(HEAD_BYTES, source.bytes - (source.addedBytes ?? 0) - (source.bytes % SECTOR_BYTES));
  await convert(source, ['-O', 'raw', inputOf(source, bytes)], scratch, { signal });
  const head = await readFile(scratch);
  await rm(scratch);
  return head;
}

/** The target belongs to an unprivileged user for as long as `qemu-img` writes it. */
async function convert(
  source: CheckedDisk,
  args: readonly string[],
  target: string,
  { isDevice = false, ...options }: QemuImgOptions & { readonly isDevice?: boolean },
): Promise<void> {
  const cwd = dirname(target);
  const run = (): Promise<void> =>
    qemuImg(['convert', '-p', ...args, `./${basename(target)}`], source.file, unreadable, {
      ...options,
      diskBytes: source.bytes,
      readsSiblings: source.layers !== undefined,
      cwd,
      target,
    });
  if (process.getuid?.() !== 0) return run();
  const [{ uid, gid }, { mode }] = [await lstat(target), await lstat(cwd)];
  await chown(target, NOBODY, NOBODY);
  try {
    // The directories above keep out every process that does not start in this one.
    if (!isDevice) await chmod(cwd, 0o711);
    await run();
  } finally {
    await chown(target, uid, gid);
    if (!isDevice) await chmod(cwd, mode & 0o7777);
  }
}

/**
 * Writes the raw disk of a volume in qcow2 format. Nothing of it is parsed, so `qemu-img` may run as root.
 * @param target The new file. On failure it may be there in part: the caller removes it.
 * @throws Fault `internal`
 */
export async function packDisk(
  disk: string,
  target: string,
  options: ConversionOptions & { readonly isCompressed: boolean },
): Promise<void> {
  const args = ['convert', '-p', ...(options.isCompressed ? ['-c'] : []), '-f', 'raw', '-O', 'qcow2', '--', disk, target];
  const failure = (said: string): Fault => new Fault('internal', `Failed to pack the disk: ${said}`);
  await writeFile(target, '', { flag: 'a', mode: 0o644 });
  await qemuImg(args, undefined, failure, { ...options, disk, target, diskBytes: await bytesOfDisk(disk) });
}
