import { bytesOf, chunkBytesOf, THIN_CHUNK_BYTES_MIN } from '../host/disks/block-device.js';
import type { FileHandle } from '../host/lanes/files.js';
import type { Piece } from './disk-content.js';
import { SparseWriter } from './sparse-writer.js';

const ZEROS = Buffer.alloc(1024 * 1024);

/** @param data At most 1 MiB. */
export const isZero = (data: Buffer): boolean => data.equals(ZEROS.subarray(0, data.length));

/** Overwrites parts of a disk, a file or a device. Unlike {@link SparseWriter}, it does not need to know where the disk has data. */
export class DiskPatcher {
  private constructor(
    private readonly handle: FileHandle,
    private readonly device: { readonly bytes: number; readonly chunkBytes: number } | undefined,
  ) {}

  /** Resolves when the pieces are on stable storage. @param isBlank The disk reads as zeros. */
  static async apply(path: string, pieces: AsyncIterable<Piece>, { isBlank }: { readonly isBlank: boolean }): Promise<void> {
    const sparse = await SparseWriter.open(path);
    const { handle } = sparse;
    try {
      const device = (await handle.stat()).isBlockDevice()
        ? { bytes: await bytesOf(path), chunkBytes: await chunkBytesOf(path) }
        : undefined;
      const writer = isBlank ? sparse : new DiskPatcher(handle, device);
      for await (const { at, data } of pieces) if (data.length > 0) await writer.write(at, data);
      await handle.datasync();
    } finally {
      await handle.close();
    }
  }

  async write(at: number, data: Buffer): Promise<void> {
    if (this.device === undefined) {
      if (!isZero(data) || !(await this.handle.punchHole(at, data.length))) await this.writeAll(at, data);
      return;
    }
    // In a thin pool that does not zero new chunks, the rest of a chunk would show the data of a deleted volume.
    const step = this.device.chunkBytes >= THIN_CHUNK_BYTES_MIN ? this.device.chunkBytes : 1;
    const [start, end] = [Math.floor(at / step) * step, Math.min(this.device.bytes, Math.ceil((at + data.length) / step) * step)];
    const whole = Buffer.alloc(end - start);
    await this.handle.read(whole, 0, whole.length, start);
    if (whole.subarray(at - start, at - start + data.length).equals(data)) return;
    data.copy(whole, at - start);
    await this.writeAll(start, whole);
  }

  private async writeAll(at: number, data: Buffer): Promise<void> {
    for (let done = 0; done < data.length;) done += (await this.handle.write(data, done, data.length - done, at + done)).bytesWritten;
  }
}
