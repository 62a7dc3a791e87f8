import { invalid } from '@incus/base/fault.js';
import { open } from '../../host/lanes/files.js';

/** How an image file is packed, known from its first bytes. */
export interface Packing {
  /** With the dot, as in the names of exported files: `.tar.xz`, `.squashfs`, `.qcow2`. */
  readonly extension: string;
  /** The format of the decompressed bytes. */
  readonly content: 'tar' | 'squashfs' | 'disk';
  /** Reads the file on stdin, writes the unpacked bytes to stdout. Undefined: nothing to unpack. */
  readonly decompressor: readonly [string, ...string[]] | undefined;
}

/** Bytes at the start of a file that identify its format. */
export const MAGIC_BYTES = 263;

interface Known extends Packing {
  readonly matches: (head: Buffer) => boolean;
}

const startsWith =
  (...bytes: readonly number[]) =>
  (head: Buffer): boolean =>
    bytes.every((byte, index) => head[index] === byte);

const ascii =
  (text: string, offset = 0) =>
  (head: Buffer): boolean =>
    head.toString('latin1', offset, offset + text.length) === text;

/** The file says how much memory xz takes, up to 4 GiB. Its highest preset needs 65 MiB. */
const XZ_MEMORY = '--memlimit-decompress=512MiB';

/** The same formats as stock Incus. `-T0`: archives packed in blocks are unpacked by several threads. */
const KNOWN: readonly Known[] = [
  // First, because it begins with the name of a file, which may look like any signature.
  { extension: '.tar', content: 'tar', decompressor: undefined, matches: ascii('ustar', 257) },
  { extension: '.tar.bz2', content: 'tar', decompressor: ['bzip2', '-dc'], matches: ascii('BZ') },
  { extension: '.tar.gz', content: 'tar', decompressor: ['gzip', '-dc'], matches: startsWith(0x1f, 0x8b) },
  {
    extension: '.tar.xz',
    content: 'tar',
    decompressor: ['xz', '-dc', '-T0', XZ_MEMORY],
    matches: startsWith(0xfd, 0x37, 0x7a, 0x58, 0x5a),
  },
  {
    extension: '.tar.lzma',
    content: 'tar',
    decompressor: ['xz', '--format=lzma', '-dc', XZ_MEMORY],
    matches: startsWith(0x5d, 0x00, 0x00),
  },
  { extension: '.squashfs', content: 'squashfs', decompressor: undefined, matches: ascii('hsqs') },
  { extension: '.qcow2', content: 'disk', decompressor: undefined, matches: ascii('QFI') },
  { extension: '.vmdk', content: 'disk', decompressor: undefined, matches: ascii('KDMV') },
  { extension: '.tar.zst', content: 'tar', decompressor: ['zstd', '-dcq'], matches: startsWith(0x28, 0xb5, 0x2f, 0xfd) },
  { extension: '.tar.lz4', content: 'tar', decompressor: ['lz4', '-dcq'], matches: startsWith(0x04, 0x22, 0x4d, 0x18) },
];

/** @param head The first {@link MAGIC_BYTES} of the file, where it has as many. @returns undefined for an unknown format */
export const knownPacking = (head: Buffer): Packing | undefined => KNOWN.find((candidate) => candidate.matches(head));

/** @param head As of {@link knownPacking} @throws Fault `invalid` for an unknown format */
export function packingOf(head: Buffer): Packing {
  const known = knownPacking(head);
  if (known === undefined) throw invalid('Unsupported compression');
  return known;
}

export const detectPacking = async (file: string): Promise<Packing> => packingOf(await readMagic(file));

/** The first {@link MAGIC_BYTES} of a file. */
export async function readMagic(file: string): Promise<Buffer> {
  const handle = await open(file, 'r');
  try {
    const { buffer, bytesRead } = await handle.read(Buffer.alloc(MAGIC_BYTES), 0, MAGIC_BYTES, 0);
    return buffer.subarray(0, bytesRead);
  } finally {
    await handle.close();
  }
}

/** Only backups of Proxmox may use lzo: stock Incus could not read an image in it. */
export const isLzo = startsWith(0x89, 0x4c, 0x5a, 0x4f, 0x00, 0x0d, 0x0a, 0x1a, 0x0a);
