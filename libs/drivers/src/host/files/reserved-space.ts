import { randomBytes } from 'node:crypto';
import { dirname, join } from 'node:path';
import { libc } from '../libc.js';
import { closeSync, existsSync, fstatSync, openSync, readdirSync, rmSync, statfsSync } from '../lanes/blocking.js';
import { mkdir, open, rename, rm } from '../lanes/files.js';

export const PIECE_BYTES = 2 << 20;
/** `f_type` of statfs(2). */
const EXT4 = 0xef53;
/** A piece gets its number only when it has all its blocks. */
const UNFINISHED = 'new';

/**
 * A directory of files that only hold disk space, to be given back one by one when the disk is full. One large file would not do:
 * btrfs frees nothing when a file is truncated in the middle of an extent.
 */
export class ReservedSpace {
  private pieces: number[] | undefined;

  constructor(private readonly path: string) {}

  get bytes(): number {
    return this.numbers.length * PIECE_BYTES;
  }

  /** Of the file system, in bytes. `free` counts the blocks that ext4 keeps for root if this process may use them. */
  get disk(): { readonly free: number; readonly size: number } {
    const { bfree, bavail, blocks, bsize, type } = statfsSync(dirname(this.path));
    const hasRootBlocks = process.getuid?.() === 0 && type === EXT4;
    return { free: (hasRootBlocks ? bfree : bavail) * bsize, size: blocks * bsize };
  }

  /** @throws The error of the file system. The pieces made so far stay. */
  async growTo(bytes: number): Promise<void> {
    await mkdir(this.path, { recursive: true, mode: 0o700 });
    const unfinished = join(this.path, UNFINISHED);
    try {
      for (let missing = bytes - this.bytes; missing >= PIECE_BYTES; missing -= PIECE_BYTES) {
        await makePiece(unfinished);
        const number = Math.max(0, ...this.numbers) + 1;
        await rename(unfinished, join(this.path, String(number)));
        this.numbers.push(number);
      }
    } finally {
      await rm(unfinished, { force: true });
    }
  }

  /** Synchronous, so that the write that needs the space can follow before another process takes it. */
  shrinkTo(bytes: number): void {
    while (this.bytes > Math.max(0, bytes)) rmSync(join(this.path, String(this.numbers.pop())), { force: true });
  }

  private get numbers(): number[] {
    this.pieces ??= existsSync(this.path) ? readdirSync(this.path).map(Number).filter(Number.isInteger) : [];
    return this.pieces;
  }
}

async function makePiece(path: string): Promise<void> {
  const file = await open(path, 'w', 0o600);
  try {
    // ZFS accepts the call and allocates nothing.
    if ((await file.allocate(PIECE_BYTES)) && (await file.stat()).blocks * 512 >= PIECE_BYTES) return;
    // Random, because a file system that compresses stores zeros without blocks.
    await file.writeFile(randomBytes(PIECE_BYTES));
  } finally {
    await file.close();
  }
}

/**
 * Lets a file grow by `bytes` later, whoever fills the disk in between. Where the file system cannot do that, the file competes for
 * free space like any other. Not for a file that this process holds a POSIX lock on: closing a descriptor drops the lock.
 */
export function allocateAhead(path: string, bytes: number): void {
  if (!existsSync(path)) return;
  const fd = openSync(path, 'r+');
  try {
    libc().allocateAhead(fd, fstatSync(fd).size, bytes);
  } finally {
    closeSync(fd);
  }
}
