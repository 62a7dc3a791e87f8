/** Files that are no image or backup of Incus, but hold disks: plain, compressed, in a tar archive or in an OVA. */
import { type Fault, invalid } from '@incus/base/fault.js';
import { openArchive } from '../archive/archive-stream.js';
import { ByteSource } from '../archive/byte-source.js';
import { isLzo, knownPacking } from '../archive/compression.js';
import { corruptionOf } from '../archive/corrupt-archive.js';
import { type CheckedDisk, checkDisk, grownTo } from '../disks/disk-check.js';
import { diskFormatOf, type FileEnds, hasAt, HEAD_BYTES, isIso, readEnds, SECTOR_BYTES } from '../disks/disk-format.js';
import { looksLikeRawDisk } from '../disks/partition-table.js';
import { bootDiskFirst, type Guest } from '../parsers/guest.js';
import { stat } from '../../host/lanes/files.js';
import { isDiskArchive, isDiskName, isOvfName, unpackDiskArchive } from './disk-archive.js';
import { readOva } from './ova.js';
import type { Staging } from './staging.js';

export interface ForeignFile {
  readonly file: string;
  /** `unknown`: binary data without any signature, which may be a raw disk. */
  readonly kind: 'disk' | 'iso' | 'archive' | 'unknown';
  readonly isCompressed: boolean;
}

export interface ForeignMachine {
  readonly boot: CheckedDisk;
  /** A number is the size of an empty disk. */
  readonly further: readonly (CheckedDisk | number)[];
  /** Undefined unless it was an OVA. */
  readonly described: Guest | undefined;
}

export const VMA_SIGNATURE = 'VMA\0';
const OTHER_ARCHIVES = { zip: 'PK\x03\x04', '7z': "7z\xbc\xaf'\x1c", rar: 'Rar!\x1a\x07' } as const;

/**
 * Looks at the beginning of a file.
 * @param isSaidToBeRaw Text and very short files count as `unknown` too.
 * @returns Undefined: an image or a backup, or too little of anything; their readers report what is wrong.
 * @throws Fault `invalid` for a file that the user has to unpack or pack first
 */
export async function probeForeign(file: string, isSaidToBeRaw = false): Promise<ForeignFile | undefined> {
  const ends = await readEnds(file);
  const packing = knownPacking(ends.head);
  if (packing?.content === 'squashfs') return undefined;
  const kindOfContent: typeof kindOf = (content) => kindOf(content) ?? (isSaidToBeRaw ? 'unknown' : undefined);
  const isPacked = packing?.content === 'tar';
  const kind = isPacked ? await packedKind(file, kindOfContent) : kindOfContent(ends);
  return kind && { file, kind, isCompressed: packing?.decompressor !== undefined };
}

function kindOf(ends: Pick<FileEnds, 'head' | 'tail'>): ForeignFile['kind'] | undefined {
  const { head } = ends;
  if (hasAt(head, 0, VMA_SIGNATURE)) throw invalid('The file is the Proxmox backup (VMA) of a whole VM. Import it with "incus import"');
  if (isLzo(head))
    throw invalid('The file is compressed with lzo. Import a Proxmox backup with "incus import", and unpack a disk with "lzop -d" first');
  if (diskFormatOf(ends) !== undefined) return 'disk';
  if (isIso(head)) return 'iso';
  if (looksLikeRawDisk(head)) return 'disk';
  const [archive] = Object.entries(OTHER_ARCHIVES).find(([, signature]) => hasAt(head, 0, signature)) ?? [];
  if (archive !== undefined) throw invalid(`The file is a ${archive} archive. Unpack it, and import the disk or the OVA in it`);
  const text = head.toString('latin1', 0, 4096);
  if (/^[^<]{0,3}<[^]*Envelope/.test(text))
    throw invalid(
      'An OVF description needs its disks. Pack them into an OVA and import that: tar -cf vm.ova *.ovf *.vmdk. "incus import" takes it as it is',
    );
  if (/^\s*<(!doctype html|html)/i.test(text)) throw invalid('The file is a web page. Use the address of the download itself');
  return head.length >= SECTOR_BYTES && /[^\t\n\r -~]/.test(text) ? 'unknown' : undefined;
}

async function packedKind(file: string, kindOfContent: typeof kindOf): Promise<ForeignFile['kind'] | undefined> {
  const archive = await openArchive(file);
  try {
    const source = new ByteSource(archive.tar);
    const head = await source.read(HEAD_BYTES);
    const whole = async function* (): AsyncGenerator<Buffer> {
      for (let chunk = head; chunk.length > 0; chunk = await source.readSome(Infinity)) yield chunk;
    };
    if (beginsTar(head)) return (await isDiskArchive(whole())) ? 'archive' : undefined;
    return kindOfContent({ head, tail: Buffer.alloc(0) });
  } catch (error) {
    if (corruptionOf(error) === undefined) throw error;
    return undefined;
  } finally {
    archive.close();
  }
}

/** The oldest tar format has no signature but the form of its checksum. An empty archive is a few blocks of zeros. */
export const beginsTar = (head: Buffer): boolean =>
  hasAt(head, 257, 'ustar') ||
  /^[ 0-7]{6}[0-7\0 ][\0 ]$/.test(head.toString('latin1', 148, 156)) ||
  (head.length < HEAD_BYTES && head.every((byte) => byte === 0));

/** @returns The file itself, or a staged one with its decompressed content. */
export const plainFileOf = async ({ file, isCompressed }: ForeignFile, staging: Staging): Promise<string> =>
  isCompressed ? staging.decompress(file, (await stat(file)).size) : file;

/**
 * Unpacks a file as far as needed, and checks its disks. Anything but an archive is taken for one disk.
 * @returns Undefined: the archive is an image of Incus after all. @throws Fault `invalid`
 */
export async function openForeign(foreign: ForeignFile, staging: Staging): Promise<ForeignMachine | undefined> {
  const { signal } = staging.options;
  if (foreign.kind !== 'archive')
    return { boot: await checkDisk(await plainFileOf(foreign, staging), signal), further: [], described: undefined };
  const files = await unpackDiskArchive(foreign, (await stat(foreign.file)).size, staging);
  if (files === undefined) return undefined;
  const ovfName = [...files.keys()].find(isOvfName);
  const ova = ovfName === undefined ? undefined : await readOva(files, ovfName, staging.options);
  const found = ova?.disks ?? [...files].filter(([name]) => isDiskName(name)).map(([, path]) => path);
  if (ova === undefined && found.length > 1)
    throw invalid(`The archive holds ${found.length} disks and no OVF description. Unpack it, and import the disks one by one`);
  const disks: (CheckedDisk | number)[] = [];
  const described = ova === undefined ? [] : bootDiskFirst(ova.machine);
  for (const [index, disk] of found.entries())
    disks.push(typeof disk === 'number' ? disk : grownTo(await checkMember(disk, staging), described[index]?.bytes));
  const [boot, ...further] = disks;
  if (typeof boot !== 'object') throw noBootDisk();
  return { boot, further, described: ova?.machine };
}

const noBootDisk = (): Fault => invalid('The OVA has no disk to boot from. Create an empty VM, and install its system from an ISO');

/** The disks of an OVA may be compressed by themselves. */
export async function checkMember(file: string, staging: Staging): Promise<CheckedDisk> {
  const isCompressed = knownPacking((await readEnds(file)).head)?.decompressor !== undefined;
  return checkDisk(await plainFileOf({ file, kind: 'disk', isCompressed }, staging), staging.options.signal);
}
