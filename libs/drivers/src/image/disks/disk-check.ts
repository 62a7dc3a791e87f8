/** Every disk file passes here before it is converted: it is whole, and it needs no other file. */
import { invalid } from '@incus/base/fault.js';
import { cutShort, needsOtherFile, unreadable } from './disk-faults.js';
import { type DiskFormat, diskFormatOf, type FileEnds, hasAt, readEnds, SECTOR_BYTES } from './disk-format.js';
import { partitionTableOf } from './partition-table.js';
import { checkQcow2 } from './qcow2-check.js';
import { type DiskSource, inputOf, qemuImg } from './qemu-img.js';

export interface CheckedDisk extends DiskSource {
  /** The disk as a guest sees it. */
  readonly bytes: number;
  /** The last of those bytes, which are zeros and not in the file. */
  readonly addedBytes?: number;
}

const DISK_BYTES_MAX = 64 * 1024 ** 4;
const [VHD_FIXED, VHD_DYNAMIC] = [2, 3];
/** So much of the descriptor is read by QEMU. */
const VMDK_DESCRIPTOR_BYTES = 20 * SECTOR_BYTES;

/** A file in no known format is a raw disk. @throws Fault `invalid` with the next step */
export async function checkDisk(file: string, signal?: AbortSignal): Promise<CheckedDisk> {
  const ends = await readEnds(file);
  return requireUsableSize(await checkAs(diskFormatOf(ends), file, ends, signal));
}

/** The disk with at least the size that its description states. @throws Fault `invalid` */
export function grownTo(disk: CheckedDisk, capacity = 0): CheckedDisk {
  const bytes = Math.ceil(capacity / SECTOR_BYTES) * SECTOR_BYTES;
  // A raw disk that is too small has been cut short, and zeros would hide that.
  return bytes > disk.bytes && disk.format !== 'raw' ? requireUsableSize({ ...disk, bytes, addedBytes: bytes - disk.bytes }) : disk;
}

/** @throws Fault `invalid` */
export function requireUsableSize(disk: CheckedDisk): CheckedDisk {
  if (disk.bytes === 0) throw invalid('The disk is empty');
  if (disk.bytes > DISK_BYTES_MAX) throw invalid('The disk is larger than 64TiB');
  return disk;
}

async function checkAs(format: DiskFormat | undefined, file: string, ends: FileEnds, signal?: AbortSignal): Promise<CheckedDisk> {
  switch (format) {
    case undefined:
      requirePartitions(ends.head, ends.bytes);
      return { file, format: 'raw', bytes: Math.ceil(ends.bytes / SECTOR_BYTES) * SECTOR_BYTES };
    case 'qcow2':
      return { file, format, bytes: await checkQcow2({ file }, signal) };
    case 'vhd':
      return checkVhd(file, ends, signal);
    case 'vmdk':
      requireWholeVmdk(ends.head);
      return checkMapped({ file, format }, ends.bytes, signal);
    case 'vdi':
    case 'vhdx':
      return checkMapped({ file, format }, ends.bytes, signal);
    case 'vmdk-descriptor':
      throw invalid(
        'This vmdk file only describes a disk whose data is in other files. Import the "-flat.vmdk" file, or make one file of them: qemu-img convert -O qcow2 FILE disk.qcow2. For a disk with snapshots use only the latter, or "incus import" with the directory of the VM',
      );
    case 'vmdk-delta':
      throw needsOtherFile();
    default:
      throw invalid(`Disks in the format "${format}" are not supported. Convert it first: qemu-img convert -O qcow2 FILE disk.qcow2`);
  }
}

function requirePartitions(head: Buffer, bytes: number): void {
  const { bytesMin = 0 } = partitionTableOf(head) ?? {};
  if (bytes < bytesMin) throw cutShort(`it has ${bytes} bytes, but its partition table needs ${bytesMin}`);
}

function checkVhd(file: string, { tail, bytes }: FileEnds, signal?: AbortSignal): Promise<CheckedDisk> | CheckedDisk {
  if (!hasAt(tail, 0, 'conectix') || bytes < 2 * SECTOR_BYTES) throw cutShort('the VHD footer is missing');
  const type = tail.readUInt32BE(60);
  if (type === VHD_DYNAMIC) return checkMapped({ file, format: 'vhd' }, bytes - SECTOR_BYTES, signal);
  // QEMU would read a differencing disk as if it had no parent.
  if (type !== VHD_FIXED)
    throw invalid('The VHD file holds only the changes to a parent disk. Merge them first, with Merge-VHD of Hyper-V');
  const length = Number(tail.readBigUInt64BE(48));
  if (length > bytes - SECTOR_BYTES) throw cutShort(`it has ${bytes} bytes, but its VHD footer needs ${length + SECTOR_BYTES}`);
  return { file, format: 'raw', range: { offset: 0, length }, bytes: length };
}

/** Without a capacity in the header, QEMU opens the files that the descriptor names. */
function requireWholeVmdk(head: Buffer): void {
  if (head.length < 2 * SECTOR_BYTES) throw cutShort('the vmdk header is incomplete');
  const descriptor = head.toString('latin1', SECTOR_BYTES, SECTOR_BYTES + VMDK_DESCRIPTOR_BYTES).split('\0', 1)[0] ?? '';
  if (/^encryption\.keySafe\s*=/im.test(descriptor)) throw invalid('The disk is encrypted. Remove the encryption in VMware');
  const isOneFile = /createType\s*=\s*"(monolithicSparse|streamOptimized)"/i.test(descriptor);
  const hasParent = /parentFileNameHint|parentCID\s*=\s*(?!ffffffff)\w/i.test(descriptor);
  if (head.readBigUInt64LE(12) === 0n || !isOneFile || hasParent) throw needsOtherFile();
}

/**
 * Asks QEMU where the data of the disk is in the file. It gives no offsets for a VHDX, which it checks by itself when it opens one,
 * and none for the compressed parts of a vmdk, which fail in the conversion.
 */
async function checkMapped(source: DiskSource, fileBytes: number, signal?: AbortSignal): Promise<CheckedDisk> {
  let bytes = 0;
  const onLine = (line: string): void => {
    const [start, length, offset] = ['start', 'length', 'offset'].map((key) => Number(new RegExp(`"${key}": (\\d+)`).exec(line)?.[1] ?? 0));
    const end = (offset ?? 0) + (length ?? 0);
    bytes = Math.max(bytes, (start ?? 0) + (length ?? 0));
    if (offset !== 0 && end > fileBytes) throw cutShort(`it has ${fileBytes} bytes, but its ${source.format} tables need at least ${end}`);
  };
  await qemuImg(['map', '--output=json', inputOf(source)], source.file, unreadable, { signal, onLine });
  return { ...source, bytes };
}
