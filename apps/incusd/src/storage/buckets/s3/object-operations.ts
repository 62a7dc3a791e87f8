import { attributesFrom, attributesOf, type ObjectMeta, STORED_HEADERS, USER_META } from '../objects/object-meta.js';
import { keyError, requireNewKey } from '../objects/object-names.js';
import { withChecksum } from '../objects/object-staging.js';
import type { OpenObject } from '../objects/object-store.js';
import { recycle } from '../objects/plain-files.js';
import { objectFields, objectHeaders, requestedAlgorithm } from '../protocol/checksums.js';
import { notInS3, S3Error } from '../protocol/s3-error.js';
import { bytesOf, cut, decoded, type S3Request, textOf } from '../protocol/s3-request.js';
import { childrenOf, childText, readXml, type XmlFields } from '../protocol/xml.js';
import { isUnchanged, noSuchKey, preconditionFailed, rangeOf, writeCondition } from './conditions.js';
import { type Exchange, isoTime, patiently, quoted, sendResult, sized } from './exchange.js';

const DELETIONS_MAX = 1000;

/** @throws S3Error if the object is missing */
export async function withObject<T>({ store }: Exchange, key: string, work: (object: OpenObject) => Promise<T> | T): Promise<T> {
  const object = keyError(key) === undefined ? await store.read(key) : undefined;
  if (object === undefined) throw noSuchKey();
  try {
    return await work(object);
  } finally {
    await object.close();
  }
}

/** As {@link withObject}, for `x-amz-copy-source`. */
export function withCopySource<T>(exchange: Exchange, work: (object: OpenObject) => Promise<T>): Promise<T> {
  const { request } = exchange;
  const [path, version] = cut(textOf(request.headers.get('x-amz-copy-source') ?? ''), '?');
  if (!['', 'versionId=null'].includes(version)) throw notInS3('versions of objects');
  const [bucket, key] = cut(decoded(path).replace(/^\//, ''), '/');
  if (bucket !== request.bucket) throw new S3Error('AccessDenied', 'Objects can be copied only within their bucket');
  return withObject(exchange, key, (source) => {
    if (isUnchanged(request, source.meta, 'x-amz-copy-source-')) throw preconditionFailed();
    return work(source);
  });
}

/** Also answers HEAD. */
export const getObject = (exchange: Exchange): Promise<void> =>
  withObject(exchange, exchange.request.key, async ({ meta, content }) => {
    const { request, response, signal } = exchange;
    const version = { etag: quoted(meta), 'last-modified': new Date(meta.last_modified).toUTCString() };
    if (isUnchanged(request, meta)) return void response.writeHead(304, version).end();
    const isResumable = Object.values(version).includes(request.headers.get('if-range') ?? version.etag);
    const range = isResumable ? rangeOf(request.headers.get('range') ?? '', meta.size) : undefined;
    const { start, bytes } = range ?? { start: 0, bytes: meta.size };
    const part = range === undefined ? {} : { 'content-range': `bytes ${start}-${start + bytes - 1}/${meta.size}` };
    const wantsChecksum = bytes === meta.size && request.headers.get('x-amz-checksum-mode')?.toUpperCase() === 'ENABLED';
    const headers = { ...headersOf(request, meta), ...version, ...part, ...objectHeaders(wantsChecksum ? meta.checksum : undefined) };
    const pieces = content(signal, start, bytes);
    // Damage at the beginning can still be answered with an error. Later, the connection ends early.
    const first = request.method === 'HEAD' ? undefined : await pieces.next();
    response.writeHead(range === undefined ? 200 : 206, { ...headers, 'content-length': bytes });
    if (first === undefined || first.done === true) return void response.end();
    try {
      await send(exchange, first.value);
      for await (const piece of pieces) await send(exchange, piece);
      response.end();
    } catch (error) {
      response.destroy();
      throw error;
    }
  });

/** Resolves when the connection has taken the piece, whose memory is then used again. */
function send({ response, signal }: Exchange, piece: Buffer): Promise<void> {
  return new Promise((resolve, reject) => {
    signal.throwIfAborted();
    const abort = (): void => reject(signal.reason as Error);
    signal.addEventListener('abort', abort);
    response.write(piece, (error) => {
      signal.removeEventListener('abort', abort);
      if (error) return reject(error);
      recycle(piece);
      resolve();
    });
  });
}

export const OVERRIDES: readonly string[] = ['content-type', ...STORED_HEADERS].map((name) => `response-${name}`);

function headersOf({ query }: S3Request, meta: ObjectMeta): Record<string, string> {
  const all: (readonly [string, string | undefined])[] = [
    ['content-type', meta.content_type || 'application/octet-stream'],
    ...Object.entries(meta.headers ?? {}),
    ...Object.entries(meta.user_meta ?? {}).map(([name, value]) => [`${USER_META}${name.toLowerCase()}`, value] as const),
    ...OVERRIDES.map((name) => [cut(name, '-')[1], query.get(name)?.replace(/[\0-\x1f\x7f]/g, ' ')] as const),
  ];
  return {
    ...Object.fromEntries(all.flatMap(([name, value]) => (value === undefined ? [] : [[name, bytesOf(value)]]))),
    'accept-ranges': 'bytes',
    // Cookies do not depend on the port, so a tenant's page must not run scripts on the host name of the web console.
    'content-security-policy': 'sandbox',
    'x-content-type-options': 'nosniff',
  };
}

export async function putObject(exchange: Exchange): Promise<void> {
  const { request, response, store, signal } = exchange;
  requireNewKey(request.key);
  const precondition = writeCondition(exchange);
  if (!request.headers.has('x-amz-copy-source')) {
    const meta = await store.write(request.key, sized(exchange.payload()), { attributes: attributesFrom(request), precondition });
    return void response.writeHead(200, { etag: quoted(meta), ...objectHeaders(meta.checksum), 'content-length': 0 }).end();
  }
  const directive = request.headers.get('x-amz-metadata-directive')?.toUpperCase() ?? 'COPY';
  if (directive !== 'COPY' && directive !== 'REPLACE') throw new S3Error('InvalidArgument', 'Unknown x-amz-metadata-directive');
  const meta = await withCopySource(exchange, (source) => {
    const attributes = directive === 'COPY' ? attributesOf(source.meta) : attributesFrom(request);
    const algorithm = requestedAlgorithm(request) ?? source.meta.checksum?.algorithm;
    const content = withChecksum(sized({ bytes: source.meta.size, chunks: source.content(signal) }), algorithm);
    return patiently(response, store.write(request.key, content, { attributes, precondition }));
  });
  sendResult(response, 'CopyObjectResult', {
    LastModified: isoTime(meta.last_modified),
    ETag: quoted(meta),
    ...objectFields(meta.checksum),
  });
}

export async function deleteObject(exchange: Exchange): Promise<void> {
  const { request, response, store } = exchange;
  if (keyError(request.key) === undefined) await store.remove(request.key, writeCondition(exchange));
  response.writeHead(204).end();
}

export async function deleteObjects({ response, store, signal, payload }: Exchange): Promise<void> {
  const document = await readXml(payload().chunks, 'Delete');
  const objects = childrenOf(document, 'Object');
  if (objects.length > DELETIONS_MAX) throw new S3Error('MalformedXML', `One request may delete ${DELETIONS_MAX} objects`);
  const keys = objects.map((object) => {
    if (!['', 'null'].includes(childText(object, 'VersionId') ?? '')) throw notInS3('versions of objects');
    if (['ETag', 'Size', 'LastModifiedTime'].some((name) => childText(object, name))) throw notInS3('conditions in DeleteObjects');
    return childText(object, 'Key') ?? '';
  });
  const removeAll = async (): Promise<XmlFields[]> => {
    for (const key of keys.filter((one) => keyError(one) === undefined)) {
      signal.throwIfAborted();
      await store.remove(key);
    }
    return childText(document, 'Quiet') === 'true' ? [] : keys.map((Key) => ({ Key }));
  };
  sendResult(response, 'DeleteResult', { Deleted: await patiently(response, removeAll()) });
}
