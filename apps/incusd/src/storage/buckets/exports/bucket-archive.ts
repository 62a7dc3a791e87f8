import { z } from 'zod';
import { invalid } from '@incus/base/fault.js';
import { quote } from '@incus/api/values/go-text.js';
import { openArchive } from '@incus/drivers/image/archive/archive-stream.js';
import { encodeEntry, padding, type TarEntry } from '@incus/drivers/image/archive/tar-format.js';
import { TarReader } from '@incus/drivers/image/archive/tar-reader.js';
import type { Readable } from 'node:stream';
import type { BackedUpBucket } from '@incus/drivers/documents/backup-index.js';
import { readDocument } from '@incus/drivers/documents/read-document.js';
import { DESCRIPTION_BYTES_MAX } from '@incus/drivers/documents/backup-index.js';
import { clock } from '../../../core/clock.js';
import type { CarriedObject } from '../core/bucket-storage.js';
import { checkedAttributes, ChecksumSchema, parseStored } from '../objects/object-meta.js';
import { bytesOf, textOf } from '../protocol/s3-request.js';

/** A backup has the format of Incus: `backup/index.yaml`, then each object as `backup/bucket/KEY`. Incus skips the two additions. */

const INDEX = 'backup/index.yaml';
const OBJECTS = 'backup/bucket/';
/** The objects whose keys end in a slash, with `.folder` in its place. */
const FOLDERS = 'backup/bucket-folders/';
/** The extended attribute with the content type, the metadata and the checksum of an object. */
const ATTRIBUTES = 'user.incus.object';
const WithChecksum = z.object({ checksum: ChecksumSchema });

const headerOf = (name: string, storedBytes: number, at: Date, xattrs: TarEntry['xattrs']): Buffer =>
  encodeEntry({
    ...{ kind: 'file', name: bytesOf(name), linkName: '', mode: 0o600, uid: 0, gid: 0, mtime: String(Math.floor(at.getTime() / 1000)) },
    ...{ storedBytes, deviceMajor: 0, deviceMinor: 0, xattrs, sparse: undefined },
  });

/** The entries of the archive, without its end. */
export async function* archiveEntries(index: string, objects: AsyncIterable<CarriedObject>): AsyncGenerator<Buffer> {
  const body = Buffer.from(index);
  yield Buffer.concat([headerOf(INDEX, body.length, clock.now(), new Map()), body, padding(body.length)]);
  for await (const { key, content, attributes, modifiedAt, checksum } of objects) {
    const json = JSON.stringify({ ...attributes, checksum });
    const name = key.endsWith('/') ? `${FOLDERS}${key.slice(0, -1)}.folder` : `${OBJECTS}${key}`;
    yield headerOf(name, content.bytes, modifiedAt, new Map(json === '{}' ? [] : [[ATTRIBUTES, Buffer.from(json)]]));
    yield* content.chunks;
    yield padding(content.bytes);
  }
}

/** The caller validates the keys. @throws Fault `invalid` for a damaged archive, and for links and devices */
export async function* archivedObjects(file: string, signal: AbortSignal): AsyncGenerator<CarriedObject> {
  const archive = await openArchive(file);
  const stop = (): void => archive.close();
  signal.addEventListener('abort', stop, { once: true });
  try {
    yield* objectsIn(new TarReader(archive.tar));
    await archive.finish();
    signal.throwIfAborted();
  } finally {
    signal.removeEventListener('abort', stop);
    archive.close();
  }
}

/** As {@link archivedObjects}, for an uncompressed stream. It is read to its end, so that a late failure of its source counts. */
export async function* streamedObjects(open: () => Readable): AsyncGenerator<CarriedObject> {
  const stream = open();
  try {
    const chunks = stream.iterator({ destroyOnReturn: false }) as AsyncIterableIterator<Buffer>;
    yield* objectsIn(new TarReader(chunks));
    while ((await chunks.next()).done !== true);
  } finally {
    stream.destroy();
  }
}

/** Of a stream that {@link archiveEntries} has made. @throws Fault `invalid` */
export async function streamedIndex(open: () => Readable): Promise<BackedUpBucket> {
  const stream = open();
  try {
    const reader = new TarReader(stream);
    if ((await reader.next())?.name !== INDEX) throw invalid('The backup has no description');
    return await readDocument('bucketIndex', await reader.readWhole(DESCRIPTION_BYTES_MAX, INDEX));
  } finally {
    stream.destroy();
  }
}

async function* objectsIn(reader: TarReader): AsyncGenerator<CarriedObject> {
  for (let entry = await reader.next(); entry !== undefined; entry = await reader.next()) {
    const key = keyOf(textOf(entry.name).replace(/^\.\//, ''));
    if (key === undefined || entry.kind === 'directory') continue;
    if (entry.kind !== 'file' || entry.sparse !== undefined || bytesOf(textOf(entry.name)) !== entry.name)
      throw invalid(`The entry ${quote(key.slice(0, 200))} of the backup is not a plain file with a UTF-8 name`);
    const json = entry.xattrs.get(ATTRIBUTES)?.toString() ?? '{}';
    const attributes = checkedAttributes(parseStored(z.unknown(), json));
    const checksum = parseStored(WithChecksum, json)?.checksum;
    const modifiedAt = new Date(Math.min(Math.max(Number(entry.mtime) * 1000, 0), clock.nowMs()));
    yield { key, content: { bytes: entry.storedBytes, chunks: reader.body() }, attributes, modifiedAt, checksum };
  }
}

function keyOf(name: string): string | undefined {
  if (name.startsWith(FOLDERS)) return `${name.slice(FOLDERS.length).replace(/\.folder$/, '')}/`;
  return name.startsWith(OBJECTS) ? name.slice(OBJECTS.length) : undefined;
}
