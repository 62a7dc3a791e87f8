import { createHash } from 'node:crypto';
import { dirname } from 'node:path';
import { z } from 'zod';
import { Fault } from '@incus/base/fault.js';
import type { ByteRange, DiskView } from '../disk/disk-view.js';
import { ifPresent } from '../host/files/if-present.js';
import { mkdir, readFile, rename, writeFile } from '../host/lanes/files.js';
import { jsonOf } from './restic-complaints.js';

const ID_BYTES = 32;
/** 1 % of a disk in scattered writes of 4 KiB touches 15 % of such blocks, and 28 % of those twice the size. */
const BLOCK_BYTES_MIN = 64 * 1024;
/** The largest blob that restic itself makes. */
export const BLOCK_BYTES_MAX = 8 * 1024 ** 2;
/** Blocks grow with the disk, so that neither this list nor restic's index does. */
const BLOCKS_MAX = 2 ** 20;
const READ_BYTES = 1024 * 1024;
const NO_ID = Buffer.alloc(ID_BYTES);

export function blockBytesFor(diskBytes: number): number {
  let bytes = BLOCK_BYTES_MIN;
  while (diskBytes / bytes > BLOCKS_MAX && bytes < BLOCK_BYTES_MAX) bytes *= 2;
  return bytes;
}

export interface ReadOrder {
  readonly signal: AbortSignal;
  readonly onProgress: (doneBytes: number, totalBytes: number) => void;
}

const HeaderSchema = z.object({ bytes: z.number().int(), mark: z.string(), sum: z.string() });
const digest = (content: Buffer): Buffer => createHash('sha256').update(content).digest();

/** The SHA-256 of each block of a disk at one instant, which is also the block's name in a repository. A block of zeros has none. */
export class BlockList {
  readonly blockBytes: number;
  readonly count: number;
  private readonly ids: Buffer;

  private constructor(
    readonly bytes: number,
    ids?: Buffer,
  ) {
    this.blockBytes = blockBytesFor(bytes);
    this.count = Math.ceil(bytes / this.blockBytes);
    this.ids = ids ?? Buffer.alloc(this.count * ID_BYTES);
  }

  /** Reads the blocks that have changed since `earlier`; without it, or where the changes are not known, all data. */
  static async of(view: DiskView, earlier: BlockList | undefined, order: ReadOrder): Promise<BlockList> {
    const changed = earlier?.bytes === view.bytes ? view.changed : undefined;
    const list = new BlockList(view.bytes, changed && earlier && Buffer.from(earlier.ids));
    await list.read(view, changed?.() ?? view.data(), order);
    return list;
  }

  /** @returns Undefined without the file, and for one that a crash has damaged. */
  static async load(path: string): Promise<{ readonly list: BlockList; readonly mark: string } | undefined> {
    const file = await ifPresent(readFile(path));
    if (file === undefined) return undefined;
    const end = file.indexOf('\n');
    const header = HeaderSchema.safeParse(jsonOf(file.toString('utf8', 0, Math.min(end, 1024)))).data;
    const ids = file.subarray(end + 1);
    if (header?.sum !== digest(ids).toString('hex')) return undefined;
    const list = new BlockList(header.bytes, ids);
    return list.count * ID_BYTES === ids.length ? { list, mark: header.mark } : undefined;
  }

  /** @param mark Names the view. */
  async save(path: string, mark: string): Promise<void> {
    await mkdir(dirname(path), { recursive: true, mode: 0o700 });
    const header = JSON.stringify({ bytes: this.bytes, mark, sum: digest(this.ids).toString('hex') });
    await writeFile(`${path}.new`, Buffer.concat([Buffer.from(`${header}\n`), this.ids]), { mode: 0o600 });
    await rename(`${path}.new`, path);
  }

  id(block: number): string {
    return this.ids.toString('hex', block * ID_BYTES, (block + 1) * ID_BYTES);
  }

  isZero(block: number): boolean {
    return this.ids.compare(NO_ID, 0, ID_BYTES, block * ID_BYTES, (block + 1) * ID_BYTES) === 0;
  }

  length(block: number): number {
    return Math.min(this.blockBytes, this.bytes - block * this.blockBytes);
  }

  isSame(block: number, other: BlockList | undefined, otherBlock = block): boolean {
    if (other === undefined || otherBlock >= other.count) return false;
    const [at, otherAt] = [block * ID_BYTES, otherBlock * ID_BYTES];
    return this.ids.compare(other.ids, otherAt, otherAt + ID_BYTES, at, at + ID_BYTES) === 0;
  }

  /** One block for each content other than zeros. restic's index slows down with the square of equal entries. */
  *distinct(): Generator<number> {
    const slots = new Int32Array(this.count * 2 + 1).fill(-1);
    for (let block = 0; block < this.count; block++) {
      if (this.isZero(block)) continue;
      let slot = this.ids.readUIntLE(block * ID_BYTES, 6) % slots.length;
      while (slots[slot] !== -1 && !this.isSame(block, this, slots[slot])) slot = (slot + 1) % slots.length;
      if (slots[slot] !== -1) continue;
      slots[slot] = block;
      yield block;
    }
  }

  private async read(view: DiskView, ranges: AsyncIterable<ByteRange>, { signal, onProgress }: ReadOrder): Promise<void> {
    const [zeros, reused] = [Buffer.alloc(this.blockBytes), Buffer.allocUnsafe(Math.max(READ_BYTES, this.blockBytes))];
    for await (const { start, end } of this.steps(ranges)) {
      signal.throwIfAborted();
      const content = await view.read(start, end - start, reused);
      if (content.length !== end - start) throw new Fault('internal', `The disk ends before byte ${end}`);
      for (let at = 0; at < content.length; at += this.blockBytes) {
        const block = content.subarray(at, at + this.blockBytes);
        (block.equals(zeros.subarray(0, block.length)) ? NO_ID : digest(block)).copy(this.ids, ((start + at) / this.blockBytes) * ID_BYTES);
      }
      onProgress(end, this.bytes);
    }
  }

  /** The ranges as whole blocks, each once, in pieces of a size to read. */
  private async *steps(ranges: AsyncIterable<ByteRange>): AsyncGenerator<ByteRange> {
    const { blockBytes, bytes } = this;
    const stepBytes = Math.max(READ_BYTES, blockBytes);
    let done = 0;
    for await (const range of ranges) {
      const end = Math.min(Math.ceil(range.end / blockBytes) * blockBytes, bytes);
      for (let start = Math.max(done, Math.floor(range.start / blockBytes) * blockBytes); start < end; start = done) {
        done = Math.min(start + stepBytes, end);
        yield { start, end: done };
      }
    }
  }
}
