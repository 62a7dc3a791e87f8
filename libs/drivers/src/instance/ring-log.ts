/** Reads the logs that `native/exec/record.c` writes in a circle: the count of all bytes so far, in 64 bits little-endian, and then the ring. */
import { ifPresent } from '../host/files/if-present.js';
import { type FileHandle, open } from '../host/lanes/files.js';

const HEAD_BYTES = 8;
const KEPT_BYTES = 1024 ** 2;
/** The recorder writes up to 64 KiB before it updates the count. */
export const RING_BYTES = KEPT_BYTES + 64 * 1024;

export interface LogPart {
  readonly bytes: Buffer;
  /** The position after them. */
  readonly end: number;
}

/** All that the log still has from a position on. */
export async function readRing(path: string, after: number): Promise<LogPart> {
  const file = await ifPresent(open(path, 'r'));
  if (file === undefined) return { bytes: Buffer.alloc(0), end: 0 };
  try {
    const end = await totalOf(file);
    const start = Math.max(after, end - KEPT_BYTES);
    if (start >= end) return { bytes: Buffer.alloc(0), end };
    const bytes = await bytesOf(file, start, end);
    const overwritten = (await totalOf(file)) - KEPT_BYTES - start;
    return { bytes: bytes.subarray(Math.max(0, overwritten)), end };
  } finally {
    await file.close();
  }
}

async function totalOf(file: FileHandle): Promise<number> {
  const buffer = Buffer.alloc(HEAD_BYTES);
  await file.read({ buffer, position: 0 });
  return Number(buffer.readBigUInt64LE());
}

async function bytesOf(file: FileHandle, start: number, end: number): Promise<Buffer> {
  const bytes = Buffer.alloc(end - start);
  for (let done = 0; done < bytes.length;) {
    const at = (start + done) % RING_BYTES;
    const { bytesRead } = await file.read(bytes, done, Math.min(bytes.length - done, RING_BYTES - at), HEAD_BYTES + at);
    // A power cut can leave the count without its bytes.
    if (bytesRead === 0) return bytes.subarray(0, done);
    done += bytesRead;
  }
  return bytes;
}
