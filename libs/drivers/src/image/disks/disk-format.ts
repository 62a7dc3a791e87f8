/** Recognises the file formats of virtual disks by their signatures. File names count for nothing. */
import { constants, open } from '../../host/lanes/files.js';

/**
 * Formats that wrap a disk, so that the file is not what a guest has to see. `vmdk-descriptor` is a text that names other files;
 * `qcow` is the first version of qcow2.
 */
export type DiskFormat = 'qcow2' | 'vmdk' | 'vdi' | 'vhd' | 'vhdx' | 'qcow' | 'qed' | 'vmdk-descriptor' | 'vmdk-delta' | 'parallels';

export interface FileEnds {
  /** The first {@link HEAD_BYTES}, or the whole file if it is shorter. */
  readonly head: Buffer;
  /** The last sector. */
  readonly tail: Buffer;
  readonly bytes: number;
}

export const SECTOR_BYTES = 512;
/** Covers a GPT, the descriptor of a vmdk and the superblocks of common file systems. */
export const HEAD_BYTES = 128 * 1024;

/** Whether `data` has these bytes, written as Latin-1, at `offset`. */
export const hasAt = (data: Buffer, offset: number, signature: string): boolean =>
  data.toString('latin1', offset, offset + signature.length) === signature;

const SIGNATURES: readonly (readonly [DiskFormat, offset: number, signature: string])[] = [
  ['qcow', 0, 'QFI\xfb\0\0\0\x01'],
  ['qcow2', 0, 'QFI\xfb'],
  ['qed', 0, 'QED\0'],
  ['vmdk', 0, 'KDMV'],
  ['vmdk-delta', 0, 'COWD'],
  ['vmdk-delta', 0, '\xbe\xba\xfe\xca\0\0\0\0'],
  ['vmdk-descriptor', 0, '# Disk DescriptorFile'],
  ['vhdx', 0, 'vhdxfile'],
  ['vhd', 0, 'conectix'],
  ['vdi', 64, '\x7f\x10\xda\xbe'],
  ['parallels', 0, 'WithoutFreeSpace'],
  ['parallels', 0, 'WithouFreSpacExt'],
];

/** @returns Undefined for a raw disk, and for a file that is no disk. */
export function diskFormatOf({ head, tail }: Pick<FileEnds, 'head' | 'tail'>): DiskFormat | undefined {
  const [format] = SIGNATURES.find(([, offset, signature]) => hasAt(head, offset, signature)) ?? [];
  // A fixed VHD is a raw disk with a footer.
  return format ?? (hasAt(tail, 0, 'conectix') ? 'vhd' : undefined);
}

/** ISO 9660 or UDF. Installers often have a partition table as well. */
export const isIso = (head: Buffer): boolean => hasAt(head, 0x8001, 'CD001') || hasAt(head, 0x8001, 'BEA01');

/** @param file A regular file. */
export async function readEnds(file: string): Promise<FileEnds> {
  const handle = await open(file, 'r');
  try {
    const { size } = await handle.stat();
    const read = async (length: number, position: number): Promise<Buffer> => {
      const { buffer, bytesRead } = await handle.read(Buffer.alloc(length), 0, length, position);
      return buffer.subarray(0, bytesRead);
    };
    return { head: await read(HEAD_BYTES, 0), tail: await read(SECTOR_BYTES, Math.max(size - SECTOR_BYTES, 0)), bytes: size };
  } finally {
    await handle.close();
  }
}

/** As {@link diskFormatOf}. A guest can write any signature into its own raw disk: never choose QEMU's driver for such a file by this. */
export const detectDiskFormat = async (file: string): Promise<DiskFormat | undefined> => diskFormatOf(await readEnds(file));

/** As {@link detectDiskFormat}, for a path that a user named. It reads at most two sectors, and only of a regular file. */
export async function formatOfHostFile(path: string, { withFooter = true } = {}): Promise<DiskFormat | undefined> {
  const file = await open(path, constants.O_RDONLY | constants.O_NONBLOCK);
  try {
    const found = await file.stat();
    // Files in /proc claim to be empty, and some of them block.
    if (!found.isFile() || found.size === 0) return undefined;
    const sectorAt = async (position: number): Promise<Buffer> => {
      const { buffer, bytesRead } = await file.read(Buffer.alloc(SECTOR_BYTES), 0, SECTOR_BYTES, position);
      return buffer.subarray(0, bytesRead);
    };
    const tail = withFooter ? await sectorAt(Math.max(found.size - SECTOR_BYTES, 0)) : Buffer.alloc(0);
    return diskFormatOf({ head: await sectorAt(0), tail });
  } finally {
    await file.close();
  }
}
