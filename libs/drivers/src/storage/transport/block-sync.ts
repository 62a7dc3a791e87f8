import { subtle } from 'node:crypto';
import { buffer } from 'node:stream/consumers';
import { pipeline } from 'node:stream/promises';
import { faultFrom, invalid } from '@incus/base/fault.js';
import type { Piece } from '../../disk/disk-content.js';
import type { ByteRange, DiskView } from '../../disk/disk-view.js';
import { DiskPatcher, isZero } from '../../disk/disk-patcher.js';
import { withStillDisk } from '../../disk/still-disk.js';
import type { Channel } from './channel.js';
import { placed, recordOf } from './disk-transfer.js';

/**
 * Makes a disk on a different member equal to a disk here.
 *
 * - `data`: the receiver's disk is blank.
 * - `changed`: it has the earlier view.
 * - `compare`: it has anything. Both sides read their whole disk, and only the cells with different checksums are sent.
 */
export type BlockMode = 'data' | 'changed' | 'compare';

export const CELL_BYTES = 1024 * 1024;
const SUM_BYTES = 32;

interface BlockOrder {
  readonly mode: BlockMode;
  readonly channel: Channel;
  readonly signal: AbortSignal;
}

export async function sendBlocks(disk: DiskView, order: BlockOrder & { readonly onProgress: (bytes: number) => void }): Promise<void> {
  const { mode, channel, signal } = order;
  const ranges = mode === 'compare' ? await differences(disk, order) : mode === 'changed' ? disk.changed?.() : disk.data();
  if (ranges === undefined) throw invalid('The changed blocks of the disk are unknown');
  const records = async function* (): AsyncGenerator<Buffer> {
    let sent = 0;
    for await (const { start, end } of inCells(ranges, disk.bytes)) {
      const data = await disk.read(start, end - start);
      if (mode === 'data' && isZero(data)) continue;
      yield* [recordOf(start, data.length), data];
      order.onProgress((sent += data.length));
    }
    yield recordOf(disk.bytes, 0);
  };
  await pipeline(records(), channel.output(), { signal });
}

/** @param path A disk of at least `bytes`. @param onWrite Called before a cell is changed. */
export async function receiveBlocks(path: string, bytes: number, order: BlockOrder, onWrite: (cell: number) => void): Promise<void> {
  const { mode, channel, signal } = order;
  if (mode === 'compare') await pipeline([await withStillDisk(path, (disk) => checksums({ ...disk, bytes }, signal))], channel.output());
  const noted = async function* (chunks: AsyncIterable<Buffer>): AsyncGenerator<Piece> {
    for await (const piece of placed(chunks)) {
      const end = piece.at + piece.data.length;
      if (end > bytes) throw invalid('The source sends more than it said the disk holds');
      for (let cell = Math.floor(piece.at / CELL_BYTES); cell * CELL_BYTES < end; cell++) onWrite(cell);
      yield piece;
    }
  };
  const write = (chunks: AsyncIterable<Buffer>): Promise<void> => DiskPatcher.apply(path, noted(chunks), { isBlank: mode === 'data' });
  await pipeline(channel.input(), write, { signal }).catch((error: unknown) =>
    Promise.reject(faultFrom('Failed to receive a disk', error)),
  );
}

/** Copies cells between two disks of one size on this member. */
export function copyCells(from: string, to: string, cells: Iterable<number>, signal: AbortSignal): Promise<void> {
  return withStillDisk(from, (disk) => {
    const pieces = async function* (): AsyncGenerator<Piece> {
      for (const at of [...cells].map((cell) => cell * CELL_BYTES).sort((a, b) => a - b)) {
        signal.throwIfAborted();
        if (at < disk.bytes) yield { at, data: await disk.read(at, Math.min(CELL_BYTES, disk.bytes - at)) };
      }
    };
    return DiskPatcher.apply(to, pieces(), { isBlank: false });
  });
}

async function differences(disk: DiskView, { channel, signal }: BlockOrder): Promise<ByteRange[]> {
  const failed = new AbortController();
  const computed = checksums(disk, AbortSignal.any([signal, failed.signal]));
  // The disk is valid only until this returns, so the reading must have ended by then.
  const [own, theirs] = await Promise.all([computed, buffer(channel.input())]).catch(async (error: unknown) => {
    failed.abort();
    await Promise.allSettled([computed]);
    throw error;
  });
  if (own.length !== theirs.length) throw invalid('The target sent incomplete checksums');
  const ranges: ByteRange[] = [];
  for (let at = 0, start = 0; at < own.length; at += SUM_BYTES, start += CELL_BYTES)
    if (own.compare(theirs, at, at + SUM_BYTES, at, at + SUM_BYTES) !== 0) ranges.push({ start, end: start + CELL_BYTES });
  return ranges;
}

/** SHA-256 of each cell; zeros for a cell of zeros. */
async function checksums(disk: DiskView, signal: AbortSignal): Promise<Buffer> {
  const sums = Buffer.alloc(Math.ceil(disk.bytes / CELL_BYTES) * SUM_BYTES);
  let previous = -1;
  for await (const { start } of inCells(disk.data(), disk.bytes)) {
    signal.throwIfAborted();
    const cell = Math.floor(start / CELL_BYTES);
    if (cell === previous) continue;
    previous = cell;
    const data = await disk.read(cell * CELL_BYTES, Math.min(CELL_BYTES, disk.bytes - cell * CELL_BYTES));
    if (!isZero(data)) sums.set(new Uint8Array(await subtle.digest('SHA-256', new Uint8Array(data))), cell * SUM_BYTES);
  }
  return sums;
}

/** Splits ranges at the borders of cells, and cuts them at the end of the disk. */
async function* inCells(ranges: AsyncIterable<ByteRange> | Iterable<ByteRange>, bytes: number): AsyncGenerator<ByteRange> {
  for await (const range of ranges) {
    for (let { start } = range; start < Math.min(range.end, bytes);) {
      const end = Math.min(range.end, bytes, (Math.floor(start / CELL_BYTES) + 1) * CELL_BYTES);
      yield { start, end };
      start = end;
    }
  }
}
