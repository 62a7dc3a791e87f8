import { Fault, faultFrom, invalid } from '@incus/base/fault.js';
import { dataRanges } from '../host/lanes/data-ranges.js';
import { type FileHandle, open } from '../host/lanes/files.js';
import { bytesOfDisk, type VolumeDisk } from './disk-file.js';
import { SparseWriter } from './sparse-writer.js';

/** Reads and writes disks in chunks. Zeros are neither sent nor written, so that they take no space. */

export interface Piece {
  readonly at: number;
  readonly data: Buffer;
}

const READ_BYTES = 1024 * 1024;
const NOTHING = Buffer.alloc(READ_BYTES);
/** The initial size of a disk whose final size is unknown. It doubles as often as needed. */
const FIRST_BYTES = 64 * 1024 ** 2;

/** @param chunk At most {@link READ_BYTES}. */
const isEmpty = (chunk: Buffer): boolean => chunk.equals(NOTHING.subarray(0, chunk.length));

export async function* allPieces(disk: FileHandle, from = 0, to = Number.MAX_SAFE_INTEGER): AsyncGenerator<Piece> {
  for (let at = from; at < to;) {
    const buffer = Buffer.allocUnsafe(Math.min(READ_BYTES, to - at));
    const { bytesRead } = await disk.read(buffer, 0, buffer.length, at);
    if (bytesRead === 0) return;
    yield { at, data: buffer.subarray(0, bytesRead) };
    at += bytesRead;
  }
}

export async function* fullPieces(disk: FileHandle, size: number): AsyncGenerator<Piece> {
  for await (const { start, end } of dataRanges(disk, size))
    for await (const piece of allPieces(disk, start, end)) if (!isEmpty(piece.data)) yield piece;
}

export async function* inOrder(chunks: AsyncIterable<Buffer>): AsyncGenerator<Piece> {
  let at = 0;
  for await (const data of chunks) {
    yield { at, data };
    at += data.length;
  }
}

interface FillOptions {
  /** What the disk will hold, as far as that is known. */
  readonly bytesExpected?: number | undefined;
  /** @throws Fault `invalid` when more come */
  readonly bytesMax?: number | undefined;
  /** Position in the disk. */
  readonly onProgress?: (bytes: number) => void;
}

/** Recreates a disk from its chunks. It ends where the last chunk ends. */
export async function fillDisk(disk: VolumeDisk, pieces: AsyncIterable<Piece>, options: FillOptions = {}): Promise<void> {
  const { bytesExpected = FIRST_BYTES, bytesMax = Number.MAX_SAFE_INTEGER, onProgress } = options;
  let room = bytesExpected;
  const path = await disk.renew(room);
  const writer = await SparseWriter.open(path);
  const { handle } = writer;
  let size = 0;
  try {
    for await (const { at, data } of pieces) {
      const end = at + data.length;
      if (end > bytesMax) throw invalid('The source sends more than it said the disk holds');
      if (end > room) await disk.fit((room = Math.max(end, Math.min(room * 2, bytesMax))));
      await writer.write(at, data);
      size = Math.max(size, end);
      onProgress?.(size);
    }
    // A write to a full pool fails only when it is flushed.
    if (disk.file === undefined) await handle.datasync();
  } catch (error) {
    if (error instanceof Fault) throw error;
    const { code } = error as NodeJS.ErrnoException;
    if (disk.file === undefined && (code === 'EIO' || code === 'ENOSPC'))
      throw new Fault('internal', 'Failed to write a disk: the pool may have run out of space', {}, { cause: error });
    throw faultFrom('Failed to write a disk', error);
  } finally {
    await handle.close();
  }
  if (size !== room) await disk.cut(size);
}

/** Copies a disk, which may be a file or a device. */
export async function copyDisk(from: string, disk: VolumeDisk, signal?: AbortSignal): Promise<void> {
  const size = await bytesOfDisk(from);
  const pieces = async function* (): AsyncGenerator<Piece> {
    const handle = await open(from, 'r');
    try {
      for await (const piece of fullPieces(handle, size)) {
        signal?.throwIfAborted();
        yield piece;
      }
    } finally {
      await handle.close();
    }
    yield { at: size, data: Buffer.alloc(0) };
  };
  await fillDisk(disk, pieces(), { bytesExpected: size });
}
