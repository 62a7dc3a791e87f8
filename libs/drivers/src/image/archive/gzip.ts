import { availableParallelism } from 'node:os';
import { promisify } from 'node:util';
import * as zlib from 'node:zlib';
import { type Checksum, makeCrc32 } from '@incus/base/crc32.js';
import { Locks } from '@incus/base/locks.js';

/** Large enough that the ends cost nothing, small enough that Node's threads serve others in between: some 20 ms each. */
const BLOCK_BYTES = 1024 * 1024;
/** The size of the DEFLATE window. */
const WINDOW_BYTES = 32 * 1024;
/** For all streams together. Node has four threads, and the file I/O of all other requests waits while none is free. */
const THREADS = Math.min(availableParallelism(), 3);
/** RFC 1952: deflated, no name, no time, made on Unix. Without a time the same content gives the same bytes. */
const HEADER = Buffer.from([0x1f, 0x8b, 8, 0, 0, 0, 0, 0, 0, 3]);
/** An empty block that says it is the last. */
const LAST_BLOCK = Buffer.from([3, 0]);

/** Node has it since 20.15 and 22.2. */
const crc32 = (zlib as { readonly crc32?: Checksum }).crc32 ?? makeCrc32(0xedb88320);
const deflate = promisify<Buffer, zlib.ZlibOptions, Buffer>(zlib.deflateRaw);
const lanes = new Locks();
let blocksBegun = 0;
let streams = 0;

/** Several streams at once leave a CPU for the requests of others. */
const laneCount = (): number => (streams > 1 ? Math.max(1, Math.min(availableParallelism() - 1, THREADS)) : THREADS);

/**
 * Packs a stream as `gzip -n` does, into one ordinary member, on several CPUs: blocks are deflated side by side, each
 * with the end of the one before it as its dictionary, and put together in their order. What comes out depends on the bytes
 * only, not on how they arrive.
 *
 * @param level 1 to 9
 */
export async function* gzip(source: AsyncIterable<Buffer>, level: number): AsyncGenerator<Buffer> {
  streams++;
  try {
    yield* member(source, level);
  } finally {
    streams--;
  }
}

async function* member(source: AsyncIterable<Buffer>, level: number): AsyncGenerator<Buffer> {
  const working: Promise<Buffer>[] = [];
  let window: Buffer | undefined;
  let [checksum, bytes] = [0, 0];
  yield HEADER;
  for await (const block of blocks(source)) {
    checksum = crc32(block, checksum);
    bytes += block.length;
    const dictionary = window === undefined ? {} : { dictionary: window };
    // Room for a block that does not get smaller: it comes out in one piece.
    const chunkSize = BLOCK_BYTES + WINDOW_BYTES;
    const options = { level, chunkSize, finishFlush: zlib.constants.Z_SYNC_FLUSH, ...dictionary };
    const packed = lanes.run(String(blocksBegun++ % laneCount()), () => deflate(block, options));
    // Seen where it is awaited.
    packed.catch(() => undefined);
    working.push(packed);
    window = block.subarray(-WINDOW_BYTES);
    if (working.length > THREADS) yield await next(working);
  }
  while (working.length > 0) yield await next(working);
  const trailer = Buffer.alloc(8);
  trailer.writeUInt32LE(checksum, 0);
  trailer.writeUInt32LE(bytes % 2 ** 32, 4);
  yield Buffer.concat([LAST_BLOCK, trailer]);
}

const next = (working: Promise<Buffer>[]): Promise<Buffer> => working.shift() ?? Promise.resolve(Buffer.alloc(0));

/** Of equal size but for the last. */
async function* blocks(source: AsyncIterable<Buffer>): AsyncGenerator<Buffer> {
  let parts: Buffer[] = [];
  let bytes = 0;
  for await (const chunk of source) {
    for (let rest = chunk; rest.length > 0;) {
      const part = rest.subarray(0, BLOCK_BYTES - bytes);
      parts.push(part);
      bytes += part.length;
      rest = rest.subarray(part.length);
      if (bytes < BLOCK_BYTES) continue;
      yield Buffer.concat(parts, bytes);
      parts = [];
      bytes = 0;
    }
  }
  if (bytes > 0) yield Buffer.concat(parts, bytes);
}
