import { createHash, randomBytes, type Hash } from 'node:crypto';
import { join } from 'node:path';
import { once } from 'node:events';
import type { Readable } from 'node:stream';
import { Busboy, type BusboyFileStream, type BusboyInstance } from '@fastify/busboy';
import { Fault, invalid, messageOf } from '@incus/base/fault.js';
import { CompletenessCheck } from '../archive/completeness.js';
import { isZeros, SPARSE_BLOCK_BYTES } from '../archive/sparse-file.js';
import type { DiskRoom } from '../archive/disk-room.js';
import { type FileHandle, mkdir, open, rm } from '../../host/lanes/files.js';

/** The received files. The caller moves them into place and then removes `folder`. */
export interface ReceivedImage {
  readonly kind: 'unified' | 'split';
  /** SHA-256 over the bytes of the metadata, then of the root file system. */
  readonly fingerprint: string;
  readonly metadataPath: string;
  readonly rootfsPath: string | undefined;
  /** The name of the second part says what it is. Undefined for unified images. */
  readonly rootfsPart: 'rootfs' | 'rootfs.img' | undefined;
  /** Of both files together. */
  readonly sizeBytes: number;
  /** File name the client gave the root file system; empty without one. Raw uploads have theirs in a header. */
  readonly filename: string;
  /** Holds the files and nothing else. */
  readonly folder: string;
}

export interface UploadOptions {
  /** The `Content-Type` of the request. Anything but multipart/form-data is a raw body. */
  readonly contentType: string | undefined;
  /** Exists. The upload gets a directory of its own below it. */
  readonly stagingFolder: string;
  /** Undefined: no limit. */
  readonly room?: DiskRoom;
  readonly signal?: AbortSignal;
}

/**
 * Receives an image as it comes in, without ever holding more than a few chunks of it. Files are on disk (fdatasync) when
 * this resolves: what refers to them must not outlive them in a power cut.
 *
 * On any failure nothing is left behind. The rest of the body is not read and the stream not destroyed, so that the
 * caller can still answer.
 *
 * @throws Fault `invalid` for a body that is no image upload, is too large, or was cut off before it was sent
 */
export async function receiveImage(body: Readable, options: UploadOptions): Promise<ReceivedImage> {
  const folder = join(options.stagingFolder, `incus_build_${randomBytes(8).toString('hex')}`);
  await mkdir(folder, { mode: 0o700 });
  try {
    const receiver = new Receiver(folder, options);
    return (options.contentType ?? '').toLowerCase().startsWith('multipart/form-data')
      ? await receiveParts(body, receiver, options.contentType ?? '')
      : await receiveRaw(body, receiver);
  } catch (error) {
    await rm(folder, { recursive: true, force: true });
    throw error;
  }
}

/** A file of an image that comes by itself, and what it must be. */
export interface ImagePart {
  readonly chunks: AsyncIterable<Buffer>;
  /** Lower-case hex SHA-256 of this file alone. */
  readonly sha256: string;
  readonly bytes: number;
}

/**
 * Receives an image whose files come one after the other from somewhere, each with a hash of its own. As
 * {@link receiveImage}: on disk when it resolves, nothing left behind when it does not.
 *
 * @throws Fault `invalid` for a file that is not what it must be, or not whole
 */
export async function receiveImageParts(
  parts: { readonly metadata: ImagePart; readonly rootfs: ImagePart | undefined; readonly rootfsPart: ReceivedImage['rootfsPart'] },
  options: Omit<UploadOptions, 'contentType'>,
): Promise<ReceivedImage> {
  const folder = join(options.stagingFolder, `incus_build_${randomBytes(8).toString('hex')}`);
  await mkdir(folder, { mode: 0o700 });
  try {
    const receiver = new Receiver(folder, { ...options, contentType: undefined });
    const metadataPath = await receiver.store('metadata', checked(parts.metadata));
    const rootfsPath = parts.rootfs === undefined ? undefined : await receiver.store('rootfs', checked(parts.rootfs));
    return {
      kind: rootfsPath === undefined ? 'unified' : 'split',
      fingerprint: receiver.hash.digest('hex'),
      metadataPath,
      rootfsPath,
      rootfsPart: rootfsPath === undefined ? undefined : parts.rootfsPart,
      sizeBytes: receiver.totalBytes,
      filename: '',
      folder,
    };
  } catch (error) {
    await rm(folder, { recursive: true, force: true });
    throw error;
  }
}

async function* checked({ chunks, sha256, bytes }: ImagePart): AsyncGenerator<Buffer> {
  const hash = createHash('sha256');
  let count = 0;
  for await (const chunk of chunks) {
    count += chunk.length;
    // Noticed before it fills the disk.
    if (count > bytes) throw invalid(`The file is longer than the ${bytes} bytes that its index says`);
    hash.update(chunk);
    yield chunk;
  }
  const found = hash.digest('hex');
  if (found !== sha256) throw invalid(`Hash mismatch: ${found} != ${sha256}`);
}

/** Writes one file after the other and keeps count. */
class Receiver {
  readonly hash: Hash = createHash('sha256');
  totalBytes = 0;

  constructor(
    readonly folder: string,
    private readonly options: UploadOptions,
  ) {}

  async store(name: string, chunks: AsyncIterable<Buffer>): Promise<string> {
    const path = join(this.folder, name);
    const file = await open(path, 'wx', 0o600);
    // While one batch is written, the next one arrives and is hashed.
    let writing: Promise<void> = Promise.resolve();
    const sync = new EarlySync(file);
    const completeness = new CompletenessCheck();
    let size = 0;
    try {
      for await (const batch of batched(this.measured(chunks, completeness))) {
        await writing;
        // A raw disk is mostly zeros.
        if (!batch.every(isZeros)) writing = writeWhole(file, batch, size).then(() => sync.wrote());
        size += bytesOf(batch);
        // Its failure is seen where it is awaited next; until then it must not count as unhandled.
        writing.catch(() => undefined);
      }
      await writing;
      await file.truncate(size);
      await completeness.finish(path);
      await sync.finish();
    } finally {
      completeness.close();
      await writing.catch(() => undefined);
      await sync.settled();
      await file.close();
    }
    return path;
  }

  private async *measured(chunks: AsyncIterable<Buffer>, completeness: CompletenessCheck): AsyncGenerator<Buffer> {
    for await (const chunk of chunks) {
      this.options.signal?.throwIfAborted();
      this.options.room?.take(chunk.length);
      this.totalBytes += chunk.length;
      this.hash.update(chunk);
      await completeness.take(chunk);
      yield chunk;
    }
  }
}

/** Written at once. Sockets deliver 64 KiB at a time; a trip to the thread pool for each costs more than the writing. */
const BATCH_BYTES = SPARSE_BLOCK_BYTES;

const bytesOf = (batch: readonly Buffer[]): number => batch.reduce((sum, chunk) => sum + chunk.length, 0);

async function* batched(chunks: AsyncIterable<Buffer>): AsyncGenerator<Buffer[]> {
  let batch: Buffer[] = [];
  let bytes = 0;
  for await (const chunk of chunks) {
    let rest = chunk;
    while (bytes + rest.length >= BATCH_BYTES) {
      yield [...batch, rest.subarray(0, BATCH_BYTES - bytes)];
      rest = rest.subarray(BATCH_BYTES - bytes);
      batch = [];
      bytes = 0;
    }
    batch.push(rest);
    bytes += rest.length;
  }
  if (batch.length > 0) yield batch;
}

/** Batches after which the disk is asked to take what is there, beside the next ones. */
const SYNC_BATCHES = 8;

/** Brings a file to the disk while it still grows: little is left to wait for in the end. */
class EarlySync {
  private batches = 0;
  private running: Promise<void> | undefined;

  constructor(private readonly file: FileHandle) {}

  wrote(): void {
    if (++this.batches < SYNC_BATCHES || this.running !== undefined) return;
    this.batches = 0;
    // One that failed stays, and is what `finish` tells: a disk reports a failure only once.
    this.running = this.file.datasync().then(() => void (this.running = undefined));
    this.running.catch(() => undefined);
  }

  /** @throws Error of the disk, whenever it was */
  async finish(): Promise<void> {
    await this.running;
    await this.file.datasync();
  }

  /** Nothing uses the file any more. */
  settled(): Promise<void> {
    return Promise.resolve(this.running).catch(() => undefined);
  }
}

/** A file system may take less than it was given. */
async function writeWhole(file: FileHandle, batch: readonly Buffer[], position: number): Promise<void> {
  const bytes = bytesOf(batch);
  const { bytesWritten } = await file.writev(batch, position);
  if (bytesWritten === bytes) return;
  const whole = Buffer.concat(batch);
  for (let done = bytesWritten; done < bytes;) done += (await file.write(whole, done, bytes - done, position + done)).bytesWritten;
}

/** The iterator that leaves the stream as it is when the reader stops early. */
const chunksOf = (stream: Readable): AsyncIterable<Buffer> => stream.iterator({ destroyOnReturn: false }) as AsyncIterable<Buffer>;

async function receiveRaw(body: Readable, receiver: Receiver): Promise<ReceivedImage> {
  const metadataPath = await receiver.store('metadata', chunksOf(body));
  return {
    kind: 'unified',
    fingerprint: receiver.hash.digest('hex'),
    metadataPath,
    rootfsPath: undefined,
    rootfsPart: undefined,
    sizeBytes: receiver.totalBytes,
    filename: '',
    folder: receiver.folder,
  };
}

interface Parts {
  metadataPath: string | undefined;
  rootfsPath: string | undefined;
  rootfsPart: 'rootfs' | 'rootfs.img' | undefined;
  filename: string;
}

/** Two parts in this order: `metadata`, then `rootfs` or `rootfs.img`. Whatever follows is ignored, as stock Incus does. */
async function receiveParts(body: Readable, receiver: Receiver, contentType: string): Promise<ReceivedImage> {
  const parts: Parts = { metadataPath: undefined, rootfsPath: undefined, rootfsPart: undefined, filename: '' };
  await splitBody(body, contentType, async (index, name, filename, chunks) => {
    if (index === 0 && name === 'metadata') {
      parts.metadataPath = await receiver.store('metadata', chunks);
    } else if (index === 1 && (name === 'rootfs' || name === 'rootfs.img')) {
      parts.rootfsPart = name;
      parts.filename = filename;
      parts.rootfsPath = await receiver.store('rootfs', chunks);
    } else {
      throw invalid('Invalid multipart image');
    }
  });
  const { metadataPath, rootfsPath, rootfsPart, filename } = parts;
  if (metadataPath === undefined || rootfsPath === undefined) throw invalid('Invalid multipart image');
  const fingerprint = receiver.hash.digest('hex');
  return {
    kind: 'split',
    fingerprint,
    metadataPath,
    rootfsPath,
    rootfsPart,
    filename,
    sizeBytes: receiver.totalBytes,
    folder: receiver.folder,
  };
}

type PartHandler = (index: number, name: string, filename: string, chunks: AsyncIterable<Buffer>) => Promise<void>;

/** Feeds the body to the parser and its first two parts to the handler, one at a time and no faster than it takes them. */
async function splitBody(body: Readable, contentType: string, handle: PartHandler): Promise<void> {
  let parser: BusboyInstance;
  try {
    // Stock clients send parts with and without file names: all of them are files.
    parser = new Busboy({ headers: { 'content-type': contentType }, isPartAFile: () => true, limits: { headerPairs: 50 } });
  } catch (error) {
    throw invalid(`Invalid multipart image: ${messageOf(error)}`);
  }
  let handled: Promise<void> = Promise.resolve();
  const streams: BusboyFileStream[] = [];
  const failed = new Promise<never>((_resolve, reject) => {
    parser.on('error', (error: unknown) => reject(error));
    parser.on('file', (name: string | undefined, stream: BusboyFileStream, filename: string | undefined) => {
      const index = streams.push(stream) - 1;
      // A truncated part fails its stream. That must not crash the process when the part is unread.
      stream.on('error', () => undefined);
      if (index > 1) return void stream.resume();
      handled = handled.then(() => handle(index, name ?? '', filename ?? '', stream as AsyncIterable<Buffer>));
      handled.catch(reject);
    });
  });
  failed.catch(() => undefined);
  const finished = once(parser, 'finish');
  finished.catch(() => undefined);
  try {
    await Promise.race([failed, feed(body, parser)]);
    await Promise.race([failed, finished]);
    await handled;
  } catch (error) {
    parser.destroy();
    // A file may just be being made, and the directory can only go after it.
    for (const stream of streams) stream.destroy();
    await handled.catch(() => undefined);
    // Disk and connection errors have a code. Any other error is about the format of the body.
    if (error instanceof Fault || (error instanceof Error && 'code' in error)) throw error;
    throw invalid(`Invalid multipart image: ${messageOf(error)}`);
  }
}

async function feed(body: Readable, parser: BusboyInstance): Promise<void> {
  for await (const chunk of chunksOf(body)) {
    if (parser.destroyed) return;
    if (!parser.write(chunk)) await drainedOrClosed(parser);
  }
  parser.end();
}

/** Leaves no listener behind: a large upload waits here tens of thousands of times. */
function drainedOrClosed(parser: BusboyInstance): Promise<void> {
  return new Promise((resolve) => {
    const settle = (): void => {
      parser.removeListener('drain', settle);
      parser.removeListener('close', settle);
      resolve();
    };
    parser.once('drain', settle);
    parser.once('close', settle);
  });
}
