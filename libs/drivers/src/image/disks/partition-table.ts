/** What the first sectors of a raw disk say about it. */
import { hasAt, SECTOR_BYTES } from './disk-format.js';

export interface PartitionTable {
  /** The size that the disk has at least. */
  readonly bytesMin: number;
  /** Undefined: the list of partitions is not at the beginning of the disk. */
  readonly hasEfiPartition: boolean | undefined;
  /** In bytes. */
  readonly efiPartitionAt?: number;
  /** Whether the first sector has a program for a BIOS. */
  readonly hasBootCode: boolean;
}

const [MBR_EFI, MBR_PROTECTIVE] = [0xef, 0xee];
/** C12A7328-F81F-11D2-BA4B-00A0C93EC93B, as it is stored. */
const GPT_EFI = Buffer.from('28732ac11ff8d211ba4b00a0c93ec93b', 'hex').toString('latin1');
const GPT_ENTRY_BYTES_MIN = 128;

/** Superblocks of ext4, XFS, Btrfs, LUKS, LVM, swap, NTFS, exFAT and FAT32. */
const FILE_SYSTEMS: readonly (readonly [offset: number, signature: string])[] = [
  [0x438, '\x53\xef'],
  [0, 'XFSB'],
  [0x10040, '_BHRfS_M'],
  [0, 'LUKS\xba\xbe'],
  [0x200, 'LABELONE'],
  [0xff6, 'SWAPSPACE2'],
  [3, 'NTFS    '],
  [3, 'EXFAT   '],
  [0x52, 'FAT32   '],
];

/** Whether these bytes begin a disk with partitions or with one file system. */
export const looksLikeRawDisk = (head: Buffer): boolean =>
  partitionTableOf(head) !== undefined || FILE_SYSTEMS.some(([offset, signature]) => hasAt(head, offset, signature));

/** @returns Undefined without an MBR or a GPT. */
export function partitionTableOf(head: Buffer): PartitionTable | undefined {
  if (!hasAt(head, 510, '\x55\xaa')) return undefined;
  const entries = [0, 1, 2, 3].map((index) => head.subarray(446 + index * 16, 462 + index * 16));
  // The boot sectors of file systems have the same signature, and code or text in the place of the entries.
  if (entries.some((entry) => entry[0] !== 0 && entry[0] !== 0x80)) return undefined;
  const hasBootCode = head.subarray(0, 440).some((byte) => byte !== 0);
  const isProtective = entries.some((entry) => entry[4] === MBR_PROTECTIVE);
  const sectorBytes = [SECTOR_BYTES, 4096].find((bytes) => hasAt(head, bytes, 'EFI PART') && head.length >= bytes + SECTOR_BYTES);
  if (isProtective && sectorBytes !== undefined) return { ...gptOf(head, sectorBytes), hasBootCode };
  const used = entries.filter((entry) => entry[4] !== 0 && entry[4] !== MBR_PROTECTIVE);
  const sectors = Math.max(isProtective ? 2 : 1, ...used.map((entry) => entry.readUInt32LE(8) + entry.readUInt32LE(12)));
  const efi = used.find((entry) => entry[4] === MBR_EFI);
  const place = efi === undefined ? {} : { efiPartitionAt: efi.readUInt32LE(8) * SECTOR_BYTES };
  return { bytesMin: sectors * SECTOR_BYTES, hasEfiPartition: efi !== undefined, ...place, hasBootCode };
}

function gptOf(head: Buffer, sectorBytes: number): Omit<PartitionTable, 'hasBootCode'> {
  const header = head.subarray(sectorBytes);
  // The copy of the header is in the last sector.
  const bytesMin = (Number(header.readBigUInt64LE(32)) + 1) * sectorBytes;
  const start = Number(header.readBigUInt64LE(72)) * sectorBytes;
  const entryBytes = Math.max(header.readUInt32LE(84), GPT_ENTRY_BYTES_MIN);
  const end = start + header.readUInt32LE(80) * entryBytes;
  for (let at = start; at < Math.min(end, head.length - GPT_ENTRY_BYTES_MIN + 1); at += entryBytes)
    if (hasAt(head, at, GPT_EFI))
      return { bytesMin, hasEfiPartition: true, efiPartitionAt: Number(head.readBigUInt64LE(at + 32)) * sectorBytes };
  return { bytesMin, hasEfiPartition: end <= head.length ? false : undefined };
}
