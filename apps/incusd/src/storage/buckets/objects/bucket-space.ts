import { join } from 'node:path';
import { formatByteSizeIec } from '@incus/api/values/units.js';
import { atOnce } from '@incus/base/at-once.js';
import { ifPresent } from '@incus/drivers/host/files/if-present.js';
import { lstat, opendir } from '@incus/drivers/host/lanes/files.js';
import { S3Error } from '../protocol/s3-error.js';
import { isMetaFile } from './object-names.js';

/** What a directory counts, and the metadata of an object. So empty objects cannot use up the inodes of a pool. */
export const BLOCK_BYTES = 4096;

export const chargeOf = (bytes: number): number => (Math.ceil(bytes / BLOCK_BYTES) + 1) * BLOCK_BYTES;

const BATCH_FILES = 1024;
const LANES = 16;

/** The charge for everything in a directory. */
export async function measure(directory: string, signal: AbortSignal): Promise<number> {
  let total = 0;
  const files: string[] = [];
  const addFiles = (): Promise<void> =>
    atOnce(files.splice(0), LANES, async (path) => {
      signal.throwIfAborted();
      const stats = await ifPresent(lstat(path));
      total += chargeOf(stats?.size ?? 0);
    });
  const visit = async (parent: string): Promise<void> => {
    for await (const entry of (await ifPresent(opendir(parent, { bufferSize: 256 }))) ?? []) {
      signal.throwIfAborted();
      const path = join(parent, entry.name);
      if (entry.isDirectory()) {
        total += BLOCK_BYTES;
        await visit(path);
      } else if (entry.isFile() && !isMetaFile(entry.name) && files.push(path) >= BATCH_FILES) await addFiles();
    }
  };
  await visit(directory);
  await addFiles();
  return total;
}

/** The charge that these objects would have. It is too high if the keys of one directory do not follow each other. */
export async function chargeOfObjects(
  objects: AsyncIterable<{ readonly key: string; readonly content: { readonly bytes: number } }>,
): Promise<number> {
  let [total, former] = [0, [] as string[]];
  for await (const { key, content } of objects) {
    const parents = key.split('/').slice(0, -1);
    let shared = 0;
    while (shared < parents.length && parents[shared] === former[shared]) shared++;
    total += chargeOf(content.bytes) + (parents.length - shared) * BLOCK_BYTES;
    former = parents;
  }
  return total;
}

/** Enforces the `size` of a bucket on every driver. The count is in memory only, so a crash cannot falsify it. */
export class BucketSpace {
  /** Undefined: no limit. */
  limit: number | undefined;
  /** Undefined until the first write under a limit. */
  used: number | undefined;
  /** For uploads that are running. */
  private reserved = 0;
  /** What running uploads write beyond their reservation. It is at most `limit`, so the files need at most twice that. */
  private borrowed = 0;

  get needsCount(): boolean {
    return this.limit !== undefined && this.used === undefined;
  }

  /** @throws S3Error */
  require(bytes: number): void {
    if (bytes <= 0 || this.limit === undefined || (this.used ?? 0) + this.reserved + bytes <= this.limit) return;
    const size = formatByteSizeIec(this.limit);
    throw new S3Error('QuotaExceeded', `The bucket would exceed its size of ${size}. Delete objects, abort uploads, or raise "size"`);
  }

  /**
   * @param replaced The charge of the object that the write will replace.
   * @returns Ends the reservation. Safe to repeat.
   * @throws S3Error
   */
  reserve(bytes: number, replaced: number): () => void {
    let credit = Math.max(0, Math.min(bytes, replaced, (this.limit ?? 0) - this.borrowed));
    let held = bytes - credit;
    this.require(held);
    this.reserved += held;
    this.borrowed += credit;
    return () => {
      this.reserved -= held;
      this.borrowed -= credit;
      [held, credit] = [0, 0];
    };
  }

  add(bytes: number): void {
    if (this.used !== undefined) this.used += bytes;
  }
}
