import { pipeline } from 'node:stream/promises';
import { Fault, faultFrom, invalid } from '@incus/base/fault.js';
import { allPieces, fillDisk, fullPieces, inOrder, type Piece } from '../../disk/disk-content.js';
import { bytesOfDisk, requireDisk, type VolumeDisk } from '../../disk/disk-file.js';
import { constants, open } from '../../host/lanes/files.js';
import type { Channel } from './channel.js';
import { type TransferType, WITH_HOLES } from './volume-transfer.js';

interface DiskOptions {
  readonly type: TransferType;
  readonly signal: AbortSignal;
  /** Position in the disk. */
  readonly onProgress: (bytes: number) => void;
}

/**
 * Sends the disk of a volume. Incus has only one way: everything, from the first byte to the last. With {@link WITH_HOLES}
 * what is empty is left out: each piece follows its position and its length, 8 bytes each, and the last one is the size alone.
 * @param isContentLater Only the size is sent.
 */
export async function sendDisk(
  directory: string,
  channel: Channel,
  { type, signal, onProgress, isContentLater = false }: DiskOptions & { readonly isContentLater?: boolean | undefined },
): Promise<void> {
  const path = await requireDisk(directory);
  const hasHoles = type.features.includes(WITH_HOLES);
  if (isContentLater && !hasHoles) throw new Fault('internal', 'The target does not know disks whose content follows');
  const disk = await open(path, constants.O_RDONLY | constants.O_NOFOLLOW);
  const pieces = async function* (): AsyncGenerator<Buffer> {
    const size = await bytesOfDisk(path);
    const content = isContentLater ? [] : hasHoles ? fullPieces(disk, size) : allPieces(disk);
    for await (const { at, data } of content) {
      if (hasHoles) yield recordOf(at, data.length);
      yield data;
      onProgress(at + data.length);
    }
    if (hasHoles) yield recordOf(size, 0);
    onProgress(size);
  };
  try {
    await pipeline(pieces(), channel.output(), { signal });
  } finally {
    await disk.close();
  }
}

const RECORD_BYTES = 16;

export function recordOf(at: number, length: number): Buffer {
  const record = Buffer.alloc(RECORD_BYTES);
  record.writeBigUInt64BE(BigInt(at));
  record.writeBigUInt64BE(BigInt(length), 8);
  return record;
}

/**
 * Recreates a volume's disk. Empty ranges take no space.
 * @param bytesMax Undefined: however many come.
 * @throws Fault `invalid` when more come
 */
export async function receiveDisk(
  disk: VolumeDisk,
  channel: Channel,
  { type, signal, onProgress, bytesMax }: DiskOptions & { readonly bytesMax?: number | undefined },
): Promise<void> {
  const write = (chunks: AsyncIterable<Buffer>): Promise<void> => {
    const pieces = type.features.includes(WITH_HOLES) ? placed(chunks) : inOrder(chunks);
    return fillDisk(disk, pieces, { bytesExpected: bytesMax, bytesMax, onProgress });
  };
  try {
    await pipeline(channel.input(), write, { signal });
  } catch (error) {
    throw error instanceof Fault ? error : faultFrom('Failed to receive a disk', error);
  }
}

/** What {@link recordOf} describes; the last piece is empty, and at the end of the disk. */
export async function* placed(chunks: AsyncIterable<Buffer>): AsyncGenerator<Piece> {
  let rest: Buffer = Buffer.alloc(0);
  let [at, missing] = [0, 0];
  let isOver = false;
  for await (const chunk of chunks) {
    rest = rest.length === 0 ? chunk : Buffer.concat([rest, chunk]);
    while (missing > 0 ? rest.length > 0 : rest.length >= RECORD_BYTES) {
      if (isOver) throw invalid('The source sent data after the end of the disk');
      if (missing === 0) {
        [at, missing] = [positionIn(rest, 0), positionIn(rest, 8)];
        rest = rest.subarray(RECORD_BYTES);
        isOver = missing === 0;
        if (isOver) yield { at, data: Buffer.alloc(0) };
        continue;
      }
      const data = rest.subarray(0, missing);
      yield { at, data };
      [at, missing, rest] = [at + data.length, missing - data.length, rest.subarray(data.length)];
    }
  }
  if (!isOver || rest.length > 0) throw invalid('The disk arrived incomplete');
}

function positionIn(record: Buffer, offset: number): number {
  const value = record.readBigUInt64BE(offset);
  if (value > BigInt(Number.MAX_SAFE_INTEGER)) throw invalid('The source sends a disk of impossible size');
  return Number(value);
}
