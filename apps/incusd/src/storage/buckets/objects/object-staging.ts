import { randomUUID } from 'node:crypto';
import { dirname, join } from 'node:path';
import { ifPresent } from '@incus/drivers/host/files/if-present.js';
import { quote } from '@incus/api/values/go-text.js';
import { lstat, mkdir, open, readdir, rename, rm } from '@incus/drivers/host/lanes/files.js';
import { change, completeStep } from '@incus/drivers/host/lanes/steps.js';
import { type Algorithm, type Digest, digestOf, type ObjectChecksum } from '../protocol/checksums.js';
import { S3Error } from '../protocol/s3-error.js';
import { MetaSchema, type ObjectMeta, parseStored } from './object-meta.js';
import { fileOf, META } from './object-names.js';
import { isReal, PIECE_BYTES, readSmall } from './plain-files.js';

/** Exactly `bytes` bytes. */
export interface Content {
  readonly bytes: number;
  readonly chunks: AsyncIterable<Buffer> | Iterable<Buffer>;
  /** The checksum that clients get. Call it after the last chunk. */
  readonly checksum?: (() => ObjectChecksum | undefined) | undefined;
}

/** Gives content a checksum, unless it has one. @param expected Reading it fails at the end if it has a different one. */
export function withChecksum(
  content: Content,
  algorithm: Algorithm | undefined,
  expected?: { readonly value: string; readonly key: string },
): Content {
  if (algorithm === undefined || content.checksum !== undefined) return content;
  const digest = digestOf(algorithm);
  let value = '';
  async function* chunks(): AsyncGenerator<Buffer> {
    for await (const chunk of content.chunks) {
      digest.update(chunk);
      yield chunk;
    }
    value = digest.digest().toString('base64');
    if (expected !== undefined && value !== expected.value)
      throw new S3Error('BadDigest', `The object ${quote(expected.key)} does not match its checksum`);
  }
  return { bytes: content.bytes, chunks: chunks(), checksum: () => ({ algorithm, value }) };
}

export const contentOf = (text: string): Content => ({ bytes: Buffer.byteLength(text), chunks: [Buffer.from(text)] });

/**
 * The directory in which files are written before they get their names.
 *
 * An object is two files, `NAME` and `NAME.meta`. The rename of the first one publishes it. So after a crash, metadata that is still
 * here without its content belongs to a published object, and everything else is dropped.
 */
export class ObjectStaging {
  private readonly directory: string;

  constructor(
    volume: string,
    private readonly isDurable: boolean,
  ) {
    this.directory = join(volume, '.staging');
  }

  /** Needs no free space. Safe to repeat. */
  async recover(data: string): Promise<void> {
    const names = new Set((await ifPresent(lstat(this.directory)))?.isDirectory() === true ? await readdir(this.directory) : []);
    for (const name of [...names].filter((one) => one.endsWith(META))) {
      const staged = join(this.directory, name);
      const key = names.has(name.slice(0, -META.length)) ? undefined : parseStored(MetaSchema, (await readSmall(staged)) ?? '')?.key;
      const target = join(data, `${fileOf(key ?? '')}${META}`);
      if (key !== undefined && target.startsWith(`${data}/`) && (await isReal(dirname(target)))) await rename(staged, target);
      else await rm(staged, { recursive: true });
    }
    await rm(this.directory, { recursive: true, force: true });
  }

  /** The metadata of an object whose content has its name already, while the metadata has not. */
  async pendingMeta(key: string): Promise<ObjectMeta | undefined> {
    const names = (await ifPresent(lstat(this.directory)))?.isDirectory() === true ? await ifPresent(readdir(this.directory)) : [];
    for (const name of (names ?? []).filter((one) => one.endsWith(META))) {
      const staged = join(this.directory, name);
      if ((await ifPresent(lstat(staged.slice(0, -META.length)))) !== undefined) continue;
      const meta = parseStored(MetaSchema, (await readSmall(staged)) ?? '');
      if (meta?.key === key) return meta;
    }
    return undefined;
  }

  /** Runs `work` with an unused path, and removes what it leaves there. */
  async withPath<T>(work: (staged: string) => Promise<T>): Promise<T> {
    await mkdir(this.directory, { recursive: true, mode: 0o700 });
    const staged = join(this.directory, randomUUID());
    try {
      return await work(staged);
    } finally {
      // In this order: see the class.
      await completeStep(change.rm(`${staged}${META}`, { force: true }), change.rm(staged, { force: true }));
    }
  }

  /** @param digests Get the content. @throws S3Error if it has a different length */
  async write(path: string, { bytes, chunks }: Content, digests: readonly Pick<Digest, 'update'>[] = []): Promise<void> {
    const handle = await open(path, 'wx', 0o600);
    try {
      const buffer = Buffer.allocUnsafe(Math.min(bytes, PIECE_BYTES));
      let [received, filled] = [0, 0];
      for await (const chunk of chunks) {
        received += chunk.length;
        if (received > bytes) break;
        for (const digest of digests) digest.update(chunk);
        for (let at = 0; at < chunk.length;) {
          const copied = chunk.copy(buffer, filled, at);
          [at, filled] = [at + copied, (filled + copied) % buffer.length];
          if (filled === 0) await handle.writeFile(buffer);
        }
      }
      if (received !== bytes) throw new S3Error('IncompleteBody', `The body does not have the announced ${bytes} bytes`);
      await handle.writeFile(buffer.subarray(0, filled));
      if (this.isDurable) await handle.sync();
    } finally {
      await handle.close();
    }
  }
}
