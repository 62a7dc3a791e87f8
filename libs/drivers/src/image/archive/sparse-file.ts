import { open } from '../../host/lanes/files.js';
import { ByteSource } from './byte-source.js';

/** Holes begin and end at multiples of this, however the bytes arrive: the same content always gives the same file. */
export const SPARSE_BLOCK_BYTES = 1024 * 1024;
const ZEROS = Buffer.alloc(SPARSE_BLOCK_BYTES);

/** @param data At most {@link SPARSE_BLOCK_BYTES}. */
export const isZeros = (data: Buffer): boolean => data.equals(ZEROS.subarray(0, data.length));

export interface Block {
  readonly at: number;
  readonly data: Buffer;
}

/**
 * The next `bytes` of a source, or all of it, as blocks from the position `start` on.
 * Each is valid until the next: they share one buffer, which spares the daemon most garbage collections.
 */
export async function* blocksOf(source: ByteSource, start = 0, bytes = Infinity): AsyncGenerator<Block> {
  const buffer = Buffer.allocUnsafe(Math.min(SPARSE_BLOCK_BYTES, bytes));
  for (let at = start; at < start + bytes;) {
    const data = await source.readInto(buffer.subarray(0, Math.min(buffer.length, start + bytes - at)));
    if (data.length === 0) return;
    yield { at, data };
    at += data.length;
  }
}

/**
 * Writes a file with holes for blocks of zeros. It ends where the last block does.
 * @param onBlock Gets the bytes that a block will take on disk, and may throw. @param flags `r+` continues a file. @returns Its size
 */
export async function writeSparse(
  path: string,
  blocks: AsyncIterable<Block>,
  onBlock?: (storedBytes: number) => void,
  flags: 'wx' | 'r+' = 'wx',
): Promise<number> {
  const file = await open(path, flags, 0o600);
  try {
    let { size } = await file.stat();
    for await (const { at, data } of blocks) {
      const stored = isZeros(data) ? 0 : data.length;
      onBlock?.(stored);
      for (let done = 0; done < stored;) done += (await file.write(data, done, stored - done, at + done)).bytesWritten;
      size = Math.max(size, at + data.length);
    }
    await file.truncate(size);
    return size;
  } finally {
    await file.close();
  }
}
