import { join } from 'node:path';
import { Fault, faultFrom, invalid } from '@incus/base/fault.js';
import { parseByteSize } from '@incus/api/values/units.js';
import { bytesOf } from '../host/disks/block-device.js';
import { ifPresent } from '../host/files/if-present.js';
import { constants, lstat, open, realpath, rm, stat } from '../host/lanes/files.js';

/** Disks of volumes: of VMs, and of the content types `block` and `iso`. */

/** Where a disk is a file, its name in the volume's directory. */
export const DISK_FILE = 'root.img';
/** Where disks are devices of the pool: its directory with a link to each, at the path of the volume. Only the daemon writes there. */
export const DEVICES = '.disks';
export const DEVICE_LINK = 'device';

/** The default size of a new disk: 10 GiB. */
const DEFAULT_BYTES = 10 * 1024 ** 3;
/** Disks are a whole number of these. */
const STEP_BYTES = 8192;
/** Sizes differ by less when a pool only rounded them. */
export const ROUNDING_BYTES = 4 * 1024 ** 2;

/** The disk of a volume, which may not be there yet. */
export interface VolumeDisk {
  /** Where it is a file. Undefined: a device of the pool. */
  readonly file: string | undefined;
  /** Creates or grows the disk. @returns the path to write to @throws Fault `invalid` when it would shrink */
  fit(bytes: number): Promise<string>;
  /** Replaces the disk by an empty one. @returns the path to write to */
  renew(bytes: number): Promise<string>;
  /** Truncates a disk that was created before its size was known. */
  cut(bytes: number): Promise<void>;
}

/** The size of a disk with this configuration, in bytes. */
export function diskBytesOf(config: Readonly<Record<string, string>>): number {
  const wanted = parseByteSize(config['size'] ?? '');
  return wanted > 0 ? Math.ceil(wanted / STEP_BYTES) * STEP_BYTES : DEFAULT_BYTES;
}

/**
 * The disk of the volume or snapshot in a directory: a file in there or a device. Undefined: it has none. Links in a volume count
 * for nothing: its user may have made them.
 */
export async function diskIn(directory: string): Promise<string | undefined> {
  const file = join(directory, DISK_FILE);
  if ((await ifPresent(lstat(file)))?.isFile() === true) return file;
  for (const link of linksFor(directory)) {
    const device = await ifPresent(realpath(link));
    if (device !== undefined && (await stat(device)).isBlockDevice()) return device;
  }
  return undefined;
}

/** As {@link diskIn}. @throws Fault when there is none */
export async function requireDisk(directory: string): Promise<string> {
  const disk = await diskIn(directory);
  if (disk === undefined) throw new Fault('internal', 'The volume has no disk', { directory });
  return disk;
}

/** A pool has its volumes at POOL/FOLDER/VOLUME and their snapshots at POOL/FOLDER-snapshots/VOLUME/SNAPSHOT. */
function linksFor(directory: string): string[] {
  const parts = directory.split('/');
  const below = (depth: number): string => join(parts.slice(0, -depth).join('/'), DEVICES, ...parts.slice(-depth), DEVICE_LINK);
  return [below(3), below(2)];
}

/** The size of a disk in bytes. */
export async function bytesOfDisk(path: string): Promise<number> {
  const found = await stat(path);
  return found.isBlockDevice() ? await bytesOf(path) : found.size;
}

/** The size of a volume's disk in bytes. */
export async function diskBytesIn(directory: string): Promise<number> {
  try {
    return await bytesOfDisk(await requireDisk(directory));
  } catch (error) {
    throw faultFrom('Failed to look at a disk', error);
  }
}

/** Whether the volume in a directory is or has a disk. */
export async function holdsDisk(directory: string): Promise<boolean> {
  try {
    return (await diskIn(directory)) !== undefined;
  } catch (error) {
    throw faultFrom('Failed to look into a volume', error);
  }
}

/** A disk as a file in a volume's directory. It takes no space before something is written. */
export function fileDisk(directory: string): VolumeDisk {
  const file = join(directory, DISK_FILE);
  const resize = async (flags: number, bytes: number, isAllowed: (size: number) => boolean): Promise<string> => {
    try {
      const handle = await open(file, constants.O_RDWR | constants.O_NOFOLLOW | flags, 0o600);
      try {
        const { size } = await handle.stat();
        if (!isAllowed(size)) throw invalid('Block volumes cannot be shrunk');
        if (size !== bytes) await handle.truncate(bytes);
      } finally {
        await handle.close();
      }
    } catch (error) {
      throw error instanceof Fault ? error : faultFrom(`Failed to make a disk of ${bytes} bytes`, error);
    }
    return file;
  };
  return {
    file,
    fit: (bytes) => resize(constants.O_CREAT, bytes, (size) => size <= bytes),
    renew: async (bytes) => {
      await rm(file, { force: true });
      return resize(constants.O_CREAT | constants.O_EXCL, bytes, () => true);
    },
    cut: async (bytes) => void (await resize(0, bytes, () => true)),
  };
}
