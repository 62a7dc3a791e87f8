import { createHash } from 'node:crypto';
import { basename, dirname, join } from 'node:path';
import { Locks } from '@incus/base/locks.js';
import { quote } from '@incus/api/values/go-text.js';
import { ifPresent } from '@incus/drivers/host/files/if-present.js';
import { lstat, mkdir, readdir, realpath, rename, rm, rmdir, unlink } from '@incus/drivers/host/lanes/files.js';
import { change, completeStep } from '@incus/drivers/host/lanes/steps.js';
import { clock } from '../../../core/clock.js';
import { checkFormatFile, FORMAT_FILE } from '../../../core/config/format-file.js';
import { DamagedObject, notInS3, S3Error } from '../protocol/s3-error.js';
import { BlockDigests, verifiedRange } from './block-digests.js';
import { BLOCK_BYTES, BucketSpace, chargeOf, measure } from './bucket-space.js';
import { hasObjects } from './key-walk.js';
import { type Attributes, MetaSchema, type ObjectMeta, parseStored } from './object-meta.js';
import { DATA, fileOf, isMetaFile, META, MINIO, TEMPORARY } from './object-names.js';
import { type Content, contentOf, ObjectStaging } from './object-staging.js';
import { isReal, openPlain, piecesOf, type PlainFile, readSmall, syncDirectory } from './plain-files.js';
import { forgetBelow, noteEntry } from './sorted-directory.js';

/** It keeps its content when the object is replaced or deleted. The caller closes it. */
export interface OpenObject {
  readonly meta: ObjectMeta;
  /** Reading it fails with `DamagedObject` unless the file has what was written. */
  readonly content: (signal: AbortSignal, start?: number, bytes?: number) => AsyncGenerator<Buffer>;
  close(): Promise<void>;
}

export interface WriteOptions {
  readonly attributes?: Attributes;
  /** Default: the MD5 of the content. */
  readonly etag?: string;
  readonly uploadId?: string;
  /** Default: now. */
  readonly modifiedAt?: Date;
  /** May refuse the write. It runs before the content is read, and again when no other change can come in between. */
  readonly precondition?: (() => Promise<void>) | undefined;
  /** The content is a copy of parts that count against the size already. */
  readonly isPrepaid?: boolean;
}

/**
 * `writer`: only one may be open for a volume. `bulk`: the same, and the caller syncs the file system at the end.
 * `reader`: changes nothing, and may be open beside the writer of a different process.
 */
export type StoreMode = 'writer' | 'bulk' | 'reader';

const CHANGES = 'changes';
const codeOf = (error: unknown): string => (error as NodeJS.ErrnoException).code ?? '';

/**
 * The objects of one bucket. Callers validate keys first: see `keyError`.
 *
 * 1. A reader gets content and metadata of the same write, also after a crash.
 * 2. A change is on the disk when it resolves.
 * 3. Changes get their names one at a time. Their content is written side by side before that.
 */
export class ObjectStore {
  readonly space = new BucketSpace();
  readonly data: string;
  private readonly staging: ObjectStaging;
  private readonly locks = new Locks();
  private counting: Promise<void> | undefined;

  private constructor(
    readonly volume: string,
    private readonly closing: AbortSignal,
    private readonly mode: StoreMode,
  ) {
    this.data = join(volume, DATA);
    this.staging = new ObjectStaging(volume, mode === 'writer');
  }

  static async open(volume: string, closing: AbortSignal, mode: StoreMode = 'writer'): Promise<ObjectStore> {
    const store = new ObjectStore(await realpath(volume), closing, mode);
    if ((await ifPresent(lstat(join(volume, MINIO)))) !== undefined)
      throw notInS3("buckets in MinIO's format. Incus 7.0 converts one when a client first reads it");
    checkFormatFile(await readSmall(join(volume, FORMAT_FILE)), ['bucket'], 'The bucket');
    if (mode === 'reader') return store;
    forgetBelow(store.data);
    await store.staging.recover(store.data);
    return store;
  }

  locked<T>(name: string, work: () => Promise<T>): Promise<T> {
    return this.locks.run(name, work);
  }

  /** No object changes until `work` ends. */
  withoutChanges(work: () => Promise<unknown>): Promise<unknown> {
    return this.locks.run(CHANGES, work);
  }

  /**
   * Changes wait while the objects are counted. The count continues after an abort, so that a client that tries again gets its result.
   * @param starts False: only waits for a count that is running.
   */
  async awaitCount(signal?: AbortSignal, starts = true): Promise<void> {
    if (starts && this.space.needsCount)
      this.counting ??= this.locks
        .run(CHANGES, async () => void (this.space.used = await measure(this.data, this.closing)))
        .finally(() => (this.counting = undefined));
    const { counting } = this;
    if (counting === undefined || signal === undefined) return counting;
    let wake = (): void => {};
    const aborted = new Promise<void>((resolve) => (wake = resolve));
    signal.addEventListener('abort', wake);
    if (signal.aborted) wake();
    await Promise.race([counting, aborted]).finally(() => signal.removeEventListener('abort', wake));
    signal.throwIfAborted();
  }

  async read(key: string): Promise<OpenObject | undefined> {
    const path = join(this.data, fileOf(key));
    const [stored, file] = await this.locks.run(path, async () => {
      if (!(await isReal(dirname(path)))) return [];
      return this.mode === 'reader' ? this.openBesideWriter(key, path) : ([await storedMeta(path), await openPlain(path)] as const);
    });
    if (file === undefined) return undefined;
    const { handle, stats } = file;
    try {
      if (stored === undefined && key.endsWith(TEMPORARY)) {
        await handle.close();
        return undefined;
      }
      // A crash of Incus can leave the metadata of the former content. This server's writes cannot.
      const meta =
        stored !== undefined && (stored.key !== undefined || stored.size === stats.size) ? stored : await this.inferMeta(key, file);
      async function* content(signal: AbortSignal, start = 0, bytes = meta.size): AsyncGenerator<Buffer> {
        if (stats.size !== meta.size) throw new DamagedObject(key, `its file has ${stats.size} bytes instead of ${meta.size}`);
        yield* verifiedRange(key, meta, { start, bytes }, (at, count) => piecesOf(handle, at, count, signal));
      }
      return { meta, content, close: () => handle.close() };
    } catch (error) {
      await handle.close();
      throw error;
    }
  }

  /** Needs no lock: the metadata belongs to the content if the path has the same file before and after it is read. */
  private async openBesideWriter(key: string, path: string): Promise<readonly [ObjectMeta | undefined, PlainFile] | readonly []> {
    for (;;) {
      this.closing.throwIfAborted();
      const file = await openPlain(path);
      if (file === undefined) return [];
      let isKept = false;
      try {
        const meta = (await this.staging.pendingMeta(key)) ?? (await storedMeta(path));
        const [held, named] = [await file.handle.stat({ bigint: true }), await ifPresent(lstat(path, { bigint: true }))];
        isKept = named?.ino === held.ino;
        if (isKept) return [meta, file];
      } finally {
        if (!isKept) await file.handle.close();
      }
    }
  }

  async describe(key: string): Promise<ObjectMeta | undefined> {
    const object = await this.read(key);
    await object?.close();
    return object?.meta;
  }

  /** @throws S3Error */
  async write(key: string, content: Content, options: WriteOptions = {}): Promise<ObjectMeta> {
    const path = join(this.data, fileOf(key));
    await options.precondition?.();
    if (this.space.needsCount) await this.awaitCount();
    const charge = options.isPrepaid === true ? 0 : chargeOf(content.bytes);
    const replaced = await this.chargeAt(path);
    const release = this.space.reserve(charge, replaced);
    const stage = async (staged: string): Promise<ObjectMeta> => {
      const [md5, blocks] = [createHash('md5'), new BlockDigests(content.bytes)];
      await this.staging.write(staged, content, [md5, blocks]);
      const modified = (options.modifiedAt ?? clock.now()).toISOString();
      const meta: ObjectMeta = {
        ...{ ...options.attributes, etag: options.etag ?? md5.digest('hex'), size: content.bytes, last_modified: modified, key },
        ...{ checksum: content.checksum?.(), blocks: blocks.end(), upload_id: options.uploadId },
      };
      await this.staging.write(`${staged}${META}`, contentOf(JSON.stringify(meta)));
      await this.locks.run(CHANGES, async () => {
        await options.precondition?.();
        // The reservation relies on the former object, which may have been deleted since.
        if (replaced > 0) this.space.require(Math.min(charge, replaced) - (await this.chargeAt(path)));
        await this.makeParents(key);
        await this.locks.run(path, () => this.publish(key, staged, content.bytes));
        release();
      });
      return meta;
    };
    const meta = await this.staging.withPath(stage).finally(release);
    if (this.mode === 'writer') await syncDirectory(dirname(path));
    return meta;
  }

  /** Zero if no object is there, or nothing is counted. */
  private async chargeAt(path: string): Promise<number> {
    const stats = this.space.limit !== undefined && (await isReal(dirname(path))) ? await ifPresent(lstat(path)) : undefined;
    return stats?.isFile() === true ? chargeOf(stats.size) : 0;
  }

  /** Needs no free space. A missing object is no error. */
  async remove(key: string, precondition?: () => Promise<void>): Promise<void> {
    const path = join(this.data, fileOf(key));
    const changed = await this.locks.run(CHANGES, async () => {
      await precondition?.();
      const stats = (await isReal(dirname(path))) ? await ifPresent(lstat(path)) : undefined;
      if (stats?.isFile() !== true) return undefined;
      await this.locks.run(path, async () => {
        await unlink(path);
        noteEntry(path, 'file', false);
        this.space.add(-chargeOf(stats.size));
        await rm(`${path}${META}`, { force: true });
      });
      return this.prune(dirname(path));
    });
    if (changed !== undefined) await syncDirectory(changed);
  }

  /** Removes a directory with everything in it. @param name Relative to the objects. @param last The file that goes last. */
  async removeDirectory(name: string, last: string): Promise<void> {
    const path = join(this.data, name);
    const changed = await this.locks.run(CHANGES, async () => {
      if (await isReal(path)) await this.discard(path, last);
      return (await isReal(dirname(path))) ? this.prune(dirname(path)) : this.data;
    });
    await syncDirectory(changed);
  }

  private async discard(directory: string, last = ''): Promise<void> {
    const freed = this.space.used === undefined ? 0 : BLOCK_BYTES + (await measure(directory, this.closing));
    try {
      for (const name of await readdir(directory)) if (name !== last) await rm(join(directory, name), { recursive: true });
      await rm(directory, { recursive: true });
      noteEntry(directory, 'directory', false);
      this.space.add(-freed);
    } catch (error) {
      this.space.used = undefined;
      throw error;
    } finally {
      forgetBelow(directory);
    }
  }

  /** Removes empty directories upwards. @returns The first one that stays. */
  private async prune(from: string): Promise<string> {
    let directory = from;
    try {
      for (; directory !== this.data; directory = dirname(directory)) {
        await rmdir(directory);
        noteEntry(directory, 'directory', false);
        this.space.add(-BLOCK_BYTES);
      }
    } catch (error) {
      if (!['ENOTEMPTY', 'EEXIST', 'EBUSY'].includes(codeOf(error))) throw error;
    }
    return directory;
  }

  private async makeParents(key: string): Promise<void> {
    const segments = key.split('/').slice(0, -1);
    const parent = join(this.data, ...segments);
    if ((await isReal(parent)) && (await lstat(parent)).isDirectory()) return;
    for (let depth = 0; depth <= segments.length; depth++) {
      const first = join(this.data, ...segments.slice(0, depth));
      const stats = await ifPresent(lstat(first));
      if (stats?.isDirectory() === true) continue;
      // Only an import has such a key. Where it came from, the other object had no metadata either.
      if (stats !== undefined && isMetaFile(basename(first))) await unlink(first);
      else if (stats !== undefined) throw collision(key, `${quote(segments.slice(0, depth).join('/'))} is an object`);
      const bytes = (segments.length - Math.max(depth - 1, 0)) * BLOCK_BYTES;
      this.space.require(bytes);
      await mkdir(parent, { recursive: true, mode: 0o700 });
      for (let made = parent; made.length >= first.length; made = dirname(made)) noteEntry(made, 'directory', true);
      return this.space.add(bytes);
    }
  }

  private async publish(key: string, staged: string, bytes: number): Promise<void> {
    const path = join(this.data, fileOf(key));
    const [former, formerMeta] = await Promise.all([path, `${path}${META}`].map((one) => ifPresent(lstat(one))));
    for (const directory of [former?.isDirectory() && path, formerMeta?.isDirectory() && `${path}${META}`]) {
      if (!directory) continue;
      if (await hasObjects(directory)) throw collision(key, 'other keys begin with it and a slash');
      await this.discard(directory);
    }
    await rename(staged, path);
    noteEntry(path, 'file', true);
    this.space.add(chargeOf(bytes) - (former?.isFile() === true ? chargeOf(former.size) : 0));
    try {
      await completeStep(change.rename(`${staged}${META}`, `${path}${META}`));
    } catch (error) {
      // The old metadata must not describe the new content.
      await completeStep(change.rm(`${path}${META}`, { force: true }));
      throw error;
    }
  }

  /** For an object that Incus has converted from MinIO, or whose write it did not finish. */
  private async inferMeta(key: string, { handle, stats }: PlainFile): Promise<ObjectMeta> {
    const path = join(this.data, fileOf(key));
    const [md5, blocks] = [createHash('md5'), new BlockDigests(stats.size)];
    for await (const piece of piecesOf(handle, 0, stats.size, this.closing)) for (const digest of [md5, blocks]) digest.update(piece);
    const meta = { etag: md5.digest('hex'), size: stats.size, last_modified: stats.mtime.toISOString(), key, blocks: blocks.end() };
    if (this.mode === 'reader') return meta;
    const save = async (staged: string): Promise<void> => {
      await this.staging.write(staged, contentOf(JSON.stringify(meta)));
      await this.locks.run(path, async () => {
        if ((await ifPresent(lstat(path)))?.ino === stats.ino) await rename(staged, `${path}${META}`);
      });
    };
    await this.staging.withPath(save).catch((error: unknown) => {
      // The file only spares the next reader this work, so reading must succeed without it.
      if (!['ENOSPC', 'EDQUOT', 'EROFS', 'EISDIR', 'ENOENT'].includes(codeOf(error))) throw error;
    });
    return meta;
  }
}

const storedMeta = async (path: string): Promise<ObjectMeta | undefined> =>
  parseStored(MetaSchema, (await readSmall(`${path}${META}`)) ?? '');

const collision = (key: string, reason: string): S3Error =>
  new S3Error('InvalidRequest', `The key ${quote(key)} cannot be stored: ${reason}`);
