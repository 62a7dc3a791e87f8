import { bytesOf, chunkBytesOf } from '../host/disks/block-device.js';
import { constants, type FileHandle, open } from '../host/lanes/files.js';

/** Zeros are recognised in blocks of this size. */
const BLOCK_BYTES = 4096;
/** The smallest chunk of a thin pool, and the unit in which the writer remembers where data is. */
const CELL_BYTES_MIN = 64 * 1024;
const CELLS_PER_PAGE = 32 * 1024;
const ZEROS = Buffer.alloc(1024 * 1024);

/**
 * Writes a disk, a file or a device, so that zeros take no space. Thin LVM and ZFS volumes allocate the zeros that are written to them,
 * also by BLKZEROOUT, and a discard does not promise zeros. So the writer remembers where data is, and writes zeros only there.
 *
 * The disk must read as zeros, except where {@link noteData} says otherwise. Calls must not overlap.
 */
export class SparseWriter {
  /** One bit for each cell that may hold data. */
  private readonly pages = new Map<number, Uint8Array>();
  private readonly cellBytes: number;

  /** @param chunkBytes What a device allocates at a time; 0 for a file. */
  private constructor(
    readonly handle: FileHandle,
    private readonly path: string,
    private readonly isFile: boolean,
    private readonly chunkBytes: number,
  ) {
    this.cellBytes = Math.max(CELL_BYTES_MIN, chunkBytes);
  }

  /** The caller closes {@link handle}. */
  static async open(path: string): Promise<SparseWriter> {
    const handle = await open(path, constants.O_RDWR | constants.O_NOFOLLOW);
    try {
      const isFile = !(await handle.stat()).isBlockDevice();
      return new SparseWriter(handle, path, isFile, isFile ? 0 : await chunkBytesOf(path));
    } catch (error) {
      await handle.close();
      throw error;
    }
  }

  /** Records data that the disk held before it was opened. */
  noteData(at: number, data: Buffer): void {
    for (const { from, to, isZero } of runsIn(data, at)) if (!isZero) for (const cell of this.cellsOf(at + from, at + to)) this.use(cell);
  }

  async write(at: number, data: Buffer): Promise<void> {
    for (const { from, to, isZero } of runsIn(data, at))
      await (isZero ? this.zero(at + from, to - from) : this.writeData(at + from, data.subarray(from, to)));
  }

  /** Makes a range read as zeros. */
  async zero(at: number, length: number): Promise<void> {
    const end = at + length;
    let from: number | undefined;
    for (const cell of this.cellsOf(at, end)) {
      if (this.isUsed(cell)) from ??= Math.max(at, cell * this.cellBytes);
      else if (from !== undefined) {
        await this.erase(from, cell * this.cellBytes);
        from = undefined;
      }
    }
    if (from !== undefined) await this.erase(from, end);
  }

  private async writeData(at: number, data: Buffer): Promise<void> {
    const end = at + data.length;
    for (const cell of this.cellsOf(at, end)) {
      const [from, to] = [cell * this.cellBytes, (cell + 1) * this.cellBytes];
      // In a thin pool that does not zero new chunks, the rest of the chunk would show the data of a deleted volume.
      const isPartOfNewChunk = this.chunkBytes >= CELL_BYTES_MIN && !this.isUsed(cell) && (from < at || to > end);
      if (isPartOfNewChunk) await this.writeZeros(from, Math.min(to, await bytesOf(this.path)));
      this.use(cell);
    }
    await this.writeAll(at, data);
  }

  private async erase(from: number, to: number): Promise<void> {
    if (!this.isFile || !(await this.handle.punchHole(from, to - from))) await this.writeZeros(from, to);
  }

  private async writeZeros(from: number, to: number): Promise<void> {
    for (let at = from; at < to; at += ZEROS.length) await this.writeAll(at, ZEROS.subarray(0, Math.min(ZEROS.length, to - at)));
  }

  private async writeAll(at: number, data: Buffer): Promise<void> {
    for (let done = 0; done < data.length;) done += (await this.handle.write(data, done, data.length - done, at + done)).bytesWritten;
  }

  private *cellsOf(from: number, to: number): Generator<number> {
    for (let cell = Math.floor(from / this.cellBytes); from < to && cell * this.cellBytes < to; cell++) yield cell;
  }

  private isUsed(cell: number): boolean {
    const byte = this.pages.get(Math.floor(cell / CELLS_PER_PAGE))?.[(cell % CELLS_PER_PAGE) >> 3] ?? 0;
    return (byte & (1 << (cell % 8))) !== 0;
  }

  private use(cell: number): void {
    const [number, index] = [Math.floor(cell / CELLS_PER_PAGE), (cell % CELLS_PER_PAGE) >> 3];
    const page = this.pages.get(number) ?? new Uint8Array(CELLS_PER_PAGE / 8);
    page[index] = (page[index] ?? 0) | (1 << (cell % 8));
    this.pages.set(number, page);
  }
}

/** Splits a buffer into runs of zeros and of data, at the block boundaries of the disk. @param at Its position on the disk. */
function* runsIn(data: Buffer, at: number): Generator<{ readonly from: number; readonly to: number; readonly isZero: boolean }> {
  let [from, isZero] = [0, false];
  for (let start = 0; start < data.length;) {
    const end = Math.min(data.length, start + BLOCK_BYTES - ((at + start) % BLOCK_BYTES));
    if ((data.compare(ZEROS, 0, end - start, start, end) === 0) !== isZero) {
      if (start > from) yield { from, to: start, isZero };
      [from, isZero] = [start, !isZero];
    }
    start = end;
  }
  if (data.length > from) yield { from, to: data.length, isZero };
}
