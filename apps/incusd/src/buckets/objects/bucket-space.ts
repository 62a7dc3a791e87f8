import { lstat, opendir } from 'node:fs/promises';
import { join } from 'node:path';
import { formatByteSizeIec } from '@incus/api/values/units.js';
import { ifPresent } from '@incus/drivers/host/if-present.js';
import { S3Error } from '../protocol/s3-error.js';
import { isMetaFile } from './object-names.js';

/** What a directory counts, and the metadata of an object. So empty objects cannot use up the inodes of a pool. */
export const BLOCK_BYTES = 4096;

export const chargeOf = (bytes: number): number => (Math.ceil(bytes / BLOCK_BYTES) + 1) * BLOCK_BYTES;

/** The charge for everything in a directory. */
export async function measure(directory: string, signal: AbortSignal): Promise<number> {
  let total = 0;
  for await (const entry of (await ifPresent(opendir(directory, { bufferSize: 256 }))) ?? []) {
    signal.throwIfAborted();
    const path = join(directory, entry.name);
    if (entry.isDirectory()) total += BLOCK_BYTES + (await measure(path, signal));
    else if (entry.isFile() && !isMetaFile(entry.name)) total += chargeOf((await ifPresent(lstat(path)))?.size ?? 0);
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

  get needsCount(): boolean {
    return this.limit !== undefined && this.used === undefined;
  }

  /** @throws S3Error */
  require(bytes: number): void {
    if (bytes === 0 || this.limit === undefined || (this.used ?? 0) + this.reserved + bytes <= this.limit) return;
    const size = formatByteSizeIec(this.limit);
    throw new S3Error('QuotaExceeded', `The bucket would exceed its size of ${size}. Delete objects, abort uploads, or raise "size"`);
  }

  /** @returns Ends the reservation. Safe to repeat. @throws S3Error */
  reserve(bytes: number): () => void {
    this.require(bytes);
    this.reserved += bytes;
    let held = bytes;
    return () => {
      this.reserved -= held;
      held = 0;
    };
  }

  add(bytes: number): void {
    if (this.used !== undefined) this.used += bytes;
  }
}
