/** Each object has a digest for each of its blocks, so that a read of any range notices damage without reading the whole object. */
import { createHash, type Hash } from 'node:crypto';
import { DamagedObject } from '../protocol/s3-error.js';
import type { ObjectMeta } from './object-meta.js';

const MIB = 1024 ** 2;
/** A digest is the beginning of a SHA-1 in Base64. It guards against accidents, and must be fast and short. */
const DIGEST_LENGTH = 8;
/** The digests of a larger object would not fit into its metadata. */
const OBJECT_BYTES_MAX = 512 * 1024 * MIB;
/** So much of a block's end is kept back until the block is verified. */
const HELD_BYTES = MIB;

/** Computes `blocks` of the metadata while an object is written. */
export class BlockDigests {
  private readonly bytes: number;
  private digests = '';
  private hash = createHash('sha1');
  private filled = 0;

  constructor(private readonly objectBytes: number) {
    this.bytes = objectBytes <= 1024 * MIB ? MIB : 8 * MIB;
  }

  update(chunk: Buffer): void {
    for (let at = 0; at < chunk.length;) {
      const piece = chunk.subarray(at, at + this.bytes - this.filled);
      this.hash.update(piece);
      at += piece.length;
      if ((this.filled += piece.length) === this.bytes) this.endBlock();
    }
  }

  end(): ObjectMeta['blocks'] {
    if (this.filled > 0) this.endBlock();
    return this.objectBytes > OBJECT_BYTES_MAX ? undefined : { bytes: this.bytes, digests: this.digests };
  }

  private endBlock(): void {
    this.digests += shortened(this.hash);
    [this.hash, this.filled] = [createHash('sha1'), 0];
  }
}

const shortened = (hash: Hash): string => hash.digest('base64').slice(0, DIGEST_LENGTH);

interface Blocks {
  readonly bytes: number;
  readonly algorithm: string;
  readonly matches: (index: number, hash: Hash) => boolean;
}

/** An object of release 0.2.0 or earlier is one block, if its ETag is its MD5. That is too much to read for a small range. */
function blocksOf({ blocks, key, etag, size }: ObjectMeta, wantedBytes: number): Blocks | undefined {
  if (blocks !== undefined)
    return {
      bytes: blocks.bytes,
      algorithm: 'sha1',
      matches: (index, hash) => blocks.digests.startsWith(shortened(hash), index * DIGEST_LENGTH),
    };
  const hasMd5 = key !== undefined && /^[0-9a-f]{32}$/.test(etag) && (wantedBytes === size || size <= MIB);
  return hasMd5 ? { bytes: size, algorithm: 'md5', matches: (_index, hash) => hash.digest('hex') === etag } : undefined;
}

/**
 * A range of an object. The reader never gets all that it wants of a damaged block, so a download that resumes fails again.
 * @param read Reads the file. @throws DamagedObject
 */
export async function* verifiedRange(
  key: string,
  meta: ObjectMeta,
  { start, bytes }: { readonly start: number; readonly bytes: number },
  read: (start: number, bytes: number) => AsyncIterable<Buffer>,
): AsyncGenerator<Buffer> {
  const blocks = blocksOf(meta, bytes);
  if (blocks === undefined || bytes === 0) return yield* read(start, bytes);
  for (let index = Math.floor(start / blocks.bytes); index * blocks.bytes < start + bytes; index++) {
    const [hash, held]: [Hash, Buffer[]] = [createHash(blocks.algorithm), []];
    let [at, heldBytes] = [index * blocks.bytes, 0];
    for await (const piece of read(at, Math.min(blocks.bytes, meta.size - at))) {
      hash.update(piece);
      const wanted = piece.subarray(Math.max(0, start - at), Math.max(0, start + bytes - at));
      at += piece.length;
      if (wanted.length > 0) held.push(wanted);
      for (heldBytes += wanted.length; heldBytes > HELD_BYTES; heldBytes -= held.shift()?.length ?? 0) yield* held.slice(0, 1);
    }
    if (!blocks.matches(index, hash))
      throw new DamagedObject(key, `its content from byte ${index * blocks.bytes} on does not match its checksum`);
    yield* held;
  }
}
