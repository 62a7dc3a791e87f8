/**
 * Makes `native/exec/record.c` wait for the readers of a ring. The file `RING.hold` has the position of the slowest reader and the time
 * until which that counts, in milliseconds since the epoch. Both have 64 bits, little-endian.
 */
import { ifPresent } from '../host/files/if-present.js';
import { open } from '../host/lanes/files.js';

/** A reader that stalls or dies delays its command for this long. It also covers a restart of the daemon. */
const HOLD_MS = 30_000;
/** Further readers of one ring hold nothing. */
const READERS_MAX = 32;

interface Reader {
  readonly position: number;
  readonly untilMs: number;
}

/** By the path of a ring, and then by name. */
const rings = new Map<string, Map<string, Reader>>();

/** Keeps the bytes from `position` on for one reader. */
export async function holdRing(path: string, name: string, position: number): Promise<void> {
  const nowMs = Date.now();
  forgetExpired(nowMs);
  const readers = rings.get(path) ?? new Map<string, Reader>();
  if (readers.size >= READERS_MAX && !readers.has(name)) return;
  rings.set(path, readers.set(name, { position, untilMs: nowMs + HOLD_MS }));
  // The recorders of release 0.4.0 have no such file.
  const file = await ifPresent(open(`${path}.hold`, 'r+'));
  if (file === undefined) return;
  try {
    const hold = Buffer.alloc(16);
    hold.writeBigUInt64LE(BigInt(Math.min(position, ...[...readers.values()].map((reader) => reader.position))));
    hold.writeBigUInt64LE(BigInt(nowMs + HOLD_MS), 8);
    await file.writeFile(hold);
  } finally {
    await file.close();
  }
}

function forgetExpired(nowMs: number): void {
  for (const [path, readers] of rings) {
    for (const [name, { untilMs }] of readers) if (untilMs <= nowMs) readers.delete(name);
    if (readers.size === 0) rings.delete(path);
  }
}
