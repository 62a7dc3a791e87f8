import { Fault } from '@incus/base/fault.js';
import type { GatewayObject } from '../contract/buckets.js';
import { elementsOf, type GatewayConnection } from './gateway-connection.js';

/** One part is in memory at a time. */
const PART_BYTES_MIN = 16 * 1024 ** 2;
const PARTS_MAX = 10_000;

export const hasCode = (error: unknown, code: string): boolean => error instanceof Fault && error.detail['code'] === code;

export async function* readObjects(gateway: GatewayConnection, bucket: string): AsyncGenerator<GatewayObject> {
  let previous = '';
  for await (const key of keysOf(gateway, bucket)) {
    const marker = previous;
    previous = key;
    const response = await gateway.begin({ method: 'GET', path: `${bucket}/${key}` }).catch((error: unknown) => {
      if (!hasCode(error, 'NoSuchKey')) throw error;
    });
    if (response === undefined) {
      // Only an object that a client has deleted since the list was read may be left out.
      if (!(await pageOf(gateway, bucket, marker)).keys.includes(key)) continue;
      throw new Fault('internal', `The gateway lists the object ${JSON.stringify(key)}, but does not find it. Try again, or delete it`);
    }
    const headers = Object.fromEntries(Object.entries(response.headers).map(([name, value]) => [name, String(value)]));
    const bytes = Number(headers['content-length']);
    if (!Number.isSafeInteger(bytes)) throw new Fault('internal', `The gateway sent the object ${JSON.stringify(key)} without its length`);
    yield { key, bytes, chunks: gateway.bodyOf(response), headers, modifiedAt: new Date(headers['last-modified'] ?? Date.now()) };
  }
}

async function* keysOf(gateway: GatewayConnection, bucket: string): AsyncGenerator<string> {
  let marker: string | undefined = '';
  while (marker !== undefined) {
    const page: Page = await pageOf(gateway, bucket, marker);
    yield* page.keys;
    marker = page.next;
  }
}

interface Page {
  readonly keys: readonly string[];
  /** The marker of the next page; undefined on the last one. */
  readonly next: string | undefined;
}

async function pageOf(gateway: GatewayConnection, bucket: string, marker: string): Promise<Page> {
  const { xml } = await gateway.ask({ method: 'GET', path: bucket, query: { 'encoding-type': 'url', marker } });
  const keys = elementsOf(xml, 'Key').map(decodeURIComponent);
  const [isTruncated] = elementsOf(xml, 'IsTruncated');
  const next = isTruncated === 'true' ? keys.at(-1) : undefined;
  // An export must not end early and look complete.
  if (next === undefined && isTruncated !== 'false') throw new Fault('internal', `The gateway sent an incomplete list of "${bucket}"`);
  return { keys, next };
}

/** An upload that fails stays in the bucket until that is removed. */
export async function writeObject(
  gateway: GatewayConnection,
  bucket: string,
  { key, bytes, chunks, headers }: GatewayObject,
): Promise<void> {
  const path = `${bucket}/${key}`;
  const partBytes = Math.max(PART_BYTES_MIN, Math.ceil(bytes / PARTS_MAX));
  if (bytes <= partBytes) {
    const pieces: Buffer[] = [];
    for await (const chunk of chunks) pieces.push(chunk);
    await gateway.ask({ method: 'PUT', path, headers, body: Buffer.concat(pieces) });
    return;
  }
  const [uploadId = ''] = elementsOf((await gateway.ask({ method: 'POST', path, headers, query: { uploads: '' } })).xml, 'UploadId');
  const parts: string[] = [];
  for await (const body of partsOf(chunks, partBytes)) {
    const partNumber = String(parts.length + 1);
    const { etag } = await gateway.ask({ method: 'PUT', path, query: { partNumber, uploadId }, body });
    parts.push(`<Part><PartNumber>${partNumber}</PartNumber><ETag>${etag}</ETag></Part>`);
  }
  const body = Buffer.from(`<CompleteMultipartUpload>${parts.join('')}</CompleteMultipartUpload>`);
  await gateway.ask({ method: 'POST', path, query: { uploadId }, body });
}

/** All but the last have at least `partBytes`. */
async function* partsOf(chunks: GatewayObject['chunks'], partBytes: number): AsyncGenerator<Buffer> {
  const held: Buffer[] = [];
  let bytes = 0;
  for await (const chunk of chunks) {
    held.push(chunk);
    bytes += chunk.length;
    if (bytes < partBytes) continue;
    yield Buffer.concat(held.splice(0));
    bytes = 0;
  }
  if (bytes > 0) yield Buffer.concat(held);
}
