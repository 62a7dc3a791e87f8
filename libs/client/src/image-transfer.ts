import { createHash } from 'node:crypto';
import { createReadStream } from 'node:fs';
import type { FileHandle } from 'node:fs/promises';
import { open } from 'node:fs/promises';
import type { IncomingMessage } from 'node:http';
import { Readable } from 'node:stream';
import type { ImagesPost } from '@incus/api/images/image.js';
import type { Operation } from '@incus/api/server/operation.js';
import type { EventStream } from './event-stream.js';
import type { IncusClient } from './incus-client.js';
import { path } from './incus-client.js';
import { multipartBody, MultipartReader } from './multipart.js';
import { RunningOperation } from './running-operation.js';

/** Told about bytes as they pass; `total` is absent when nobody knows. */
export type OnBytes = (bytes: number, total: number | undefined) => void;

export interface ImageFiles {
  /** A unified image, or the metadata of a split one. */
  readonly metadata: string;
  readonly rootfs?: string | undefined;
  readonly isVirtualMachine?: boolean | undefined;
}

/** What a server gave out so that a stranger may upload one image to it. */
export interface UploadPermit {
  readonly fingerprint: string;
  readonly secret: string;
}

/** Sends an image's files. Everything but the files themselves goes into headers. */
export async function uploadImage(
  client: IncusClient,
  image: Partial<Pick<ImagesPost, 'public' | 'filename' | 'properties' | 'profiles' | 'aliases'>>,
  files: ImageFiles,
  onBytes?: OnBytes,
  options: {
    readonly permit?: UploadPermit | undefined;
    readonly signal?: AbortSignal | undefined;
    readonly events?: EventStream | undefined;
  } = {},
): Promise<RunningOperation> {
  // Opened here, so that a missing file is known before anything is sent.
  for (const file of [files.metadata, ...(files.rootfs === undefined ? [] : [files.rootfs])]) await (await open(file)).close();
  let stream: Readable;
  let contentType = 'application/octet-stream';
  if (files.rootfs === undefined) stream = createReadStream(files.metadata);
  else {
    const rootfsField = files.isVirtualMachine ? 'rootfs.img' : 'rootfs';
    const body = multipartBody([
      { field: 'metadata', path: files.metadata },
      { field: rootfsField, path: files.rootfs },
    ]);
    ({ stream, contentType } = body);
  }
  if (onBytes !== undefined) stream = Readable.from(counted(stream, onBytes), { objectMode: false });
  const headers: Record<string, string> = { 'content-type': contentType };
  if (image.public) headers['X-Incus-public'] = 'true';
  if (image.filename) headers['X-Incus-filename'] = image.filename;
  const properties = Object.entries(image.properties ?? {}).sort(([a], [b]) => (a < b ? -1 : 1));
  if (properties.length > 0) headers['X-Incus-properties'] = new URLSearchParams(properties).toString();
  if (image.profiles?.length)
    headers['X-Incus-profiles'] = new URLSearchParams(image.profiles.map((name): [string, string] => ['profile', name])).toString();
  if (image.aliases?.length)
    headers['X-Incus-aliases'] = new URLSearchParams(image.aliases.map(({ name }): [string, string] => ['alias', name])).toString();
  if (options.permit !== undefined) {
    headers['X-Incus-fingerprint'] = options.permit.fingerprint;
    headers['X-Incus-secret'] = options.permit.secret;
  }
  const { envelope } = await client.post<Operation>('/1.0/images', stream, { headers, signal: options.signal });
  return new RunningOperation(client, envelope.metadata, options.events);
}

async function* counted(source: Readable, onBytes: OnBytes): AsyncGenerator<Buffer> {
  for await (const chunk of source) {
    onBytes((chunk as Buffer).length, undefined);
    yield chunk as Buffer;
  }
}

export interface DownloadedFile {
  readonly name: string;
  readonly bytes: number;
}

export interface DownloadedImage {
  readonly metadata: DownloadedFile;
  /** Absent: the image is unified. */
  readonly rootfs: DownloadedFile | undefined;
}

/**
 * Fetches an image's files and checks them against the fingerprint.
 *
 * @param fingerprint May be shortened.
 */
export async function downloadImage(
  client: IncusClient,
  fingerprint: string,
  targets: { readonly metadata: FileHandle; readonly rootfs: FileHandle },
  onBytes?: OnBytes,
): Promise<DownloadedImage> {
  const reply = await client.stream('GET', path`/1.0/images/${fingerprint}/export`);
  const hash = createHash('sha256');
  const length = Number(reply.headers['content-length'] ?? 0);
  const total = length > 0 ? length : undefined;
  const save = async (chunks: AsyncIterable<Buffer>, target: FileHandle): Promise<number> => {
    let bytes = 0;
    for await (const chunk of chunks) {
      hash.update(chunk);
      await target.write(chunk);
      bytes += chunk.length;
      onBytes?.(chunk.length, total);
    }
    return bytes;
  };
  const [, boundary] = /^multipart\/form-data;.*boundary="?([^";]+)/.exec(reply.headers['content-type'] ?? '') ?? [];
  const image = boundary === undefined ? await unified(reply, targets.metadata, save) : await split(reply, boundary, targets, save);
  const sum = hash.digest('hex');
  if (reply.headers['x-incus-type'] !== 'oci' && !sum.startsWith(fingerprint))
    throw new Error(`Image fingerprint doesn't match. Got ${sum} expected ${fingerprint}`);
  return image;
}

type Save = (chunks: AsyncIterable<Buffer>, target: FileHandle) => Promise<number>;

async function unified(reply: IncomingMessage, target: FileHandle, save: Save): Promise<DownloadedImage> {
  const disposition = reply.headers['content-disposition'] ?? '';
  const [, quoted, plain] = /filename=(?:"([^"]*)"|([^;\s]+))/.exec(disposition) ?? [];
  const name = quoted ?? plain;
  if (name === undefined) throw new Error('No filename in Content-Disposition header');
  return { metadata: { name, bytes: await save(reply as AsyncIterable<Buffer>, target) }, rootfs: undefined };
}

async function split(
  reply: IncomingMessage,
  boundary: string,
  targets: { readonly metadata: FileHandle; readonly rootfs: FileHandle },
  save: Save,
): Promise<DownloadedImage> {
  const reader = new MultipartReader(reply as AsyncIterable<Buffer>, boundary);
  const metadata = await reader.next();
  if (metadata?.field !== 'metadata') throw new Error('Invalid multipart image');
  const metadataBytes = await save(metadata.chunks, targets.metadata);
  const rootfs = await reader.next();
  if (rootfs === undefined || !['rootfs', 'rootfs.img'].includes(rootfs.field)) throw new Error('Invalid multipart image');
  const rootfsBytes = await save(rootfs.chunks, targets.rootfs);
  return {
    metadata: { name: metadata.fileName, bytes: metadataBytes },
    rootfs: { name: rootfs.fileName, bytes: rootfsBytes },
  };
}
