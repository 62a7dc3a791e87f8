import { MultipartUploads } from '../objects/multipart-uploads.js';
import { listObjects } from '../objects/object-listing.js';
import { S3Error } from '../protocol/s3-error.js';
import { bytesOf, encodedPath, type S3Request, wholeNumber } from '../protocol/s3-request.js';
import { type Exchange, isoTime, ownerOf, quoted, sendResult } from './exchange.js';

const PAGE_MAX = 1000;

export const pageSize = ({ query }: S3Request, name: string): number =>
  Math.min(PAGE_MAX, wholeNumber(name, query.get(name) || `${PAGE_MAX}`));

/** How keys are written in a listing. Clients ask for percent-encoding, because XML cannot hold every character. */
function keyEncoding({ query }: S3Request): (key: string | undefined) => string | undefined {
  const type = query.get('encoding-type');
  if (type !== undefined && type !== 'url') throw new S3Error('InvalidArgument', 'encoding-type must be "url"');
  return (key) => (key === undefined || type === undefined ? key : encodedPath(key));
}

/** ListObjects and ListObjectsV2. */
export async function listBucket({ request, response, store, signal }: Exchange): Promise<void> {
  const { query, bucket } = request;
  const [prefix = '', delimiter = '', marker = '', startAfter, token] = [
    'prefix',
    'delimiter',
    'marker',
    'start-after',
    'continuation-token',
  ].map((name) => query.get(name));
  const [isSecond, shown, count] = [query.get('list-type') === '2', keyEncoding(request), pageSize(request, 'max-keys')];
  const after = !isSecond ? marker : token ? Buffer.from(token, 'base64url').toString() : (startAfter ?? '');
  const { objects, prefixes, next } = await listObjects(store, { prefix, delimiter, after, count }, signal);
  const position = isSecond
    ? {
        StartAfter: shown(startAfter),
        ContinuationToken: token,
        NextContinuationToken: next === undefined ? undefined : Buffer.from(next).toString('base64url'),
        KeyCount: objects.length + prefixes.length,
      }
    : { Marker: shown(marker), NextMarker: shown(next) };
  const Owner = !isSecond || query.get('fetch-owner') === 'true' ? ownerOf(bucket) : undefined;
  sendResult(response, 'ListBucketResult', {
    ...{ Name: bucket, Prefix: shown(prefix), ...position, MaxKeys: count, Delimiter: shown(delimiter || undefined) },
    ...{ EncodingType: query.get('encoding-type'), IsTruncated: next !== undefined },
    Contents: objects.map(({ key, meta }) => ({
      ...{ Key: shown(key), LastModified: isoTime(meta.last_modified), ETag: quoted(meta) },
      ...{ Size: meta.size, Owner, StorageClass: 'STANDARD' },
    })),
    CommonPrefixes: prefixes.map((one) => ({ Prefix: shown(one) })),
  });
}

/** In the order of their keys, and then of their IDs. */
export async function listUploads({ request, response, store }: Exchange): Promise<void> {
  const { query, bucket } = request;
  const [prefix = '', delimiter = '', keyMarker = '', idMarker = ''] = ['prefix', 'delimiter', 'key-marker', 'upload-id-marker'].map(
    (name) => query.get(name),
  );
  const [shown, count] = [keyEncoding(request), pageSize(request, 'max-uploads')];
  const positionOf = (key: string, id: string): string => `${bytesOf(key)}\0${id || '~'}`;
  const entries = new Map<string, { key: string; id: string; initiated?: string }>();
  for (const upload of await store.locked('listing', () => new MultipartUploads(store).list())) {
    const at = delimiter === '' ? -1 : upload.key.indexOf(delimiter, prefix.length);
    const entry = at < 0 ? upload : { key: upload.key.slice(0, at + delimiter.length), id: '' };
    const position = positionOf(entry.key, entry.id);
    if (upload.key.startsWith(prefix) && position > positionOf(keyMarker, idMarker)) entries.set(position, entry);
  }
  const page = [...entries].sort(([a], [b]) => (a < b ? -1 : 1)).flatMap(([, entry], at) => (at < count ? [entry] : []));
  sendResult(response, 'ListMultipartUploadsResult', {
    ...{ Bucket: bucket, KeyMarker: shown(keyMarker), UploadIdMarker: idMarker },
    ...{ NextKeyMarker: shown(page.at(-1)?.key), NextUploadIdMarker: page.at(-1)?.id },
    ...{ Prefix: shown(prefix), Delimiter: shown(delimiter || undefined), EncodingType: query.get('encoding-type') },
    ...{ MaxUploads: count, IsTruncated: entries.size > count },
    Upload: page.flatMap(({ key, id, initiated }) =>
      initiated === undefined ? [] : [{ Key: shown(key), UploadId: id, Owner: ownerOf(bucket), Initiated: isoTime(initiated) }],
    ),
    CommonPrefixes: page.flatMap(({ key, id }) => (id === '' ? [{ Prefix: shown(key) }] : [])),
  });
}
