import { promisify } from 'node:util';
import { deflate, inflate } from 'node:zlib';
import type { ByteRange } from '../disk-view.js';

const BLOCK_BYTES_MIN = 64 * 1024;
/** Limits a set to 8 MiB. Disks above 4 TiB get larger blocks. */
const BLOCKS_MAX = 2 ** 26;

/** The granularity with which the changes of a disk are recorded. */
export function blockBytesFor(diskBytes: number): number {
  let bytes = BLOCK_BYTES_MIN;
  while (diskBytes / bytes > BLOCKS_MAX) bytes *= 2;
  return bytes;
}

/** A set of a disk's blocks, with one bit for each. */
export class BlockSet {
  private readonly blockBytes: number;
  private readonly blocks: number;
  private readonly bits: Buffer;

  constructor(private readonly diskBytes: number) {
    this.blockBytes = blockBytesFor(diskBytes);
    this.blocks = Math.ceil(diskBytes / this.blockBytes);
    this.bits = Buffer.alloc(Math.ceil(this.blocks / 8));
  }

  /** @param packed From {@link pack}; undefined for an empty set. @throws Error if it is damaged, or for a disk of a different size */
  static async unpack(diskBytes: number, packed: string | undefined): Promise<BlockSet> {
    const set = new BlockSet(diskBytes);
    if (packed === undefined) return set;
    const bits = await promisify(inflate)(Buffer.from(packed, 'base64'), { maxOutputLength: set.bits.length });
    if (bits.copy(set.bits) !== set.bits.length) throw new Error('The list of changed blocks is too short');
    return set;
  }

  /** With a checksum. @returns Undefined for an empty set. */
  async pack(): Promise<string | undefined> {
    return this.next(0, true) === this.blocks ? undefined : (await promisify(deflate)(this.bits)).toString('base64');
  }

  /** Adds every block that the range touches. */
  add({ start, end }: ByteRange): void {
    const last = Math.min(Math.ceil(end / this.blockBytes), this.blocks);
    for (let block = Math.floor(start / this.blockBytes); block < last;) {
      const index = block >> 3;
      const wholeBytes = block % 8 === 0 ? (last - block) >> 3 : 0;
      if (wholeBytes > 0) this.bits.fill(0xff, index, index + wholeBytes);
      else this.bits[index] = (this.bits[index] ?? 0) | (1 << (block % 8));
      block += wholeBytes * 8 || 1;
    }
  }

  async *ranges(): AsyncGenerator<ByteRange> {
    for (let first = this.next(0, true); first < this.blocks;) {
      const last = this.next(first, false);
      yield { start: first * this.blockBytes, end: Math.min(last * this.blockBytes, this.diskBytes) };
      first = this.next(last, true);
    }
  }

  /** The next block that is, or is not, in the set. The number of blocks if there is none. */
  private next(from: number, isIn: boolean): number {
    const skipped = isIn ? 0 : 0xff;
    for (let block = from; block < this.blocks;) {
      const byte = this.bits[block >> 3] ?? 0;
      if (byte === skipped) block = (block | 7) + 1;
      else if (((byte >> (block % 8)) & 1) === Number(isIn)) return block;
      else block++;
    }
    return this.blocks;
  }
}
