/** Tar archives that hold disks: an OVA, or the `disk.raw` of a cloud vendor. */
import { Fault, invalid } from '@incus/base/fault.js';
import { normalName } from '../archive/archive-policy.js';
import type { PackedFile } from '../archive/arriving-file.js';
import { ByteSource } from '../archive/byte-source.js';
import { corrupt } from '../archive/corrupt-archive.js';
import { type Block, blocksOf } from '../archive/sparse-file.js';
import { BLOCK_BYTES, decimal, type SparsePair, type TarEntry } from '../archive/tar-format.js';
import { TarReader } from '../archive/tar-reader.js';
import type { Staging } from './staging.js';

/** Staged files by their names in the archive. */
export type ArchiveFiles = ReadonlyMap<string, string>;

export const isDiskName = (name: string): boolean => /\.(raw|img|qcow2|vmdk|vdi|vhdx?)$/i.test(name);
export const isOvfName = (name: string): boolean => /\.ovf$/i.test(name);

const ENTRIES_MAX = 256;
/** A split disk has a file for each 2 GB. */
export const GUEST_ENTRIES_MAX = 8192;
const RANGES_MAX = 1_000_000;
/** Names that only images, backups and root file systems have. */
const NOT_FOREIGN = /^(metadata\.yaml|rootfs\.img)$|^(rootfs|templates|backup|bin|boot|dev|etc|lib|sbin|usr|var)(\/|$)/;

/**
 * The files of an archive of disks. Ends with `undefined` at the first entry that such an archive cannot have.
 * @param isGuest It is the directory of a VM, which may also have locks, logs and links.
 */
async function* filesOf(reader: TarReader, isGuest = false): AsyncGenerator<TarEntry | undefined> {
  for (let count = 0, entry = await reader.next(); entry !== undefined; entry = await reader.next()) {
    const name = Buffer.from(normalName(entry.name), 'latin1').toString('utf8');
    const isPlain = entry.kind === 'file' || entry.kind === 'directory';
    if (++count > (isGuest ? GUEST_ENTRIES_MAX : ENTRIES_MAX)) return yield undefined;
    if (!isGuest && (!isPlain || NOT_FOREIGN.test(name) || name.split('/').length > 2)) return yield undefined;
    // The tar of macOS adds "._NAME" for the attributes of each file.
    if (entry.kind === 'file' && !/(^|\/)\._/.test(name)) yield { ...entry, name };
  }
}

/** Reads only as far as it takes to tell. */
export async function isDiskArchive(tar: AsyncIterable<Buffer>): Promise<boolean> {
  try {
    for await (const entry of filesOf(new TarReader(tar))) {
      if (entry === undefined) return false;
      if (isDiskName(entry.name) || isOvfName(entry.name)) return true;
    }
  } catch (error) {
    // The readers of images and backups report what is wrong with the archive.
    if (!(error instanceof Fault && error.kind === 'invalid')) throw error;
  }
  return false;
}

/** @returns Undefined: a later entry shows that it is an image after all. */
export function unpackDiskArchive(
  file: PackedFile,
  fileBytes: number | undefined,
  staging: Staging,
  isGuest = false,
): Promise<ArchiveFiles | undefined> {
  return staging.read(file, fileBytes, async (tar, report) => {
    const reader = new TarReader(tar);
    const files = new Map<string, string>();
    for await (const entry of filesOf(reader, isGuest)) {
      if (entry === undefined) return undefined;
      if (files.has(entry.name)) throw invalid(`The archive has the file ${JSON.stringify(entry.name)} twice`);
      files.set(entry.name, await staging.save(contentOf(reader, entry), report));
    }
    return files;
  });
}

/** The data of the reader's current entry, at its places in the file. */
export async function* contentOf(reader: TarReader, { sparse }: TarEntry): AsyncGenerator<Block> {
  const source = new ByteSource(reader.body());
  if (sparse === undefined) return yield* blocksOf(source);
  for (const { offset, bytes } of sparse.ranges ?? (await leadingRanges(source))) {
    const expected = source.consumed + bytes;
    if (offset < 0 || offset + bytes > sparse.realBytes) throw corrupt('sparse map');
    yield* blocksOf(source, offset, bytes);
    if (source.consumed !== expected) throw corrupt('sparse map');
  }
  yield { at: sparse.realBytes, data: Buffer.alloc(0) };
}

/** pax 1.0 has the map in front of the data: the number of ranges, then the offset and the length of each, a number in each line. */
async function leadingRanges(source: ByteSource): Promise<SparsePair[]> {
  const numbers: number[] = [];
  for (let rest = ''; numbers.length < 1 + 2 * (numbers[0] ?? 0);) {
    const block = await source.read(BLOCK_BYTES);
    if (block.length < BLOCK_BYTES || rest.length > BLOCK_BYTES || (numbers[0] ?? 0) > RANGES_MAX) throw corrupt('sparse map');
    const lines = (rest + block.toString('latin1')).split('\n');
    rest = lines.pop() ?? '';
    numbers.push(...lines.map((line) => decimal(line, 'sparse map')));
  }
  return Array.from({ length: numbers[0] ?? 0 }, (_, index) => ({
    offset: numbers[1 + 2 * index] ?? 0,
    bytes: numbers[2 + 2 * index] ?? 0,
  }));
}
