import type { ObjectMeta } from '../objects/object-meta.js';
import { notInS3, S3Error } from '../protocol/s3-error.js';
import type { S3Request } from '../protocol/s3-request.js';
import type { Exchange } from './exchange.js';

export const preconditionFailed = (): S3Error => new S3Error('PreconditionFailed', 'A condition of the request does not hold');
export const noSuchKey = (): S3Error => new S3Error('NoSuchKey', 'The object does not exist');

const matches = (list: string, { etag }: ObjectMeta): boolean =>
  list.split(',').some((one) => ['*', etag].includes(one.trim().replaceAll('"', '')));

/**
 * Evaluates the `If-` headers of a read.
 * @param prefix Of the headers' names.
 * @returns Whether the client has this version already.
 * @throws S3Error
 */
export function isUnchanged({ headers }: S3Request, meta: ObjectMeta, prefix = ''): boolean {
  const [match, noneMatch, modified = '', unmodified = ''] = ['match', 'none-match', 'modified-since', 'unmodified-since'].map((name) =>
    headers.get(`${prefix}if-${name}`),
  );
  const modifiedMs = Math.floor(Date.parse(meta.last_modified) / 1000) * 1000;
  if (match === undefined ? modifiedMs > Date.parse(unmodified) : !matches(match, meta)) throw preconditionFailed();
  return noneMatch === undefined ? modifiedMs <= Date.parse(modified) : matches(noneMatch, meta);
}

/** `If-Match` and `If-None-Match: *` of a change; undefined without them. */
export function writeCondition({ request: { headers, key }, store }: Exchange): (() => Promise<void>) | undefined {
  const [match, noneMatch] = [headers.get('if-match'), headers.get('if-none-match')];
  if (match === undefined && noneMatch === undefined) return undefined;
  if (noneMatch !== undefined && noneMatch !== '*') throw notInS3('If-None-Match with an ETag in a write');
  return async () => {
    const meta = await store.describe(key);
    if (meta === undefined && match !== undefined) throw noSuchKey();
    if (meta !== undefined && (noneMatch !== undefined || !matches(match ?? '*', meta))) throw preconditionFailed();
  };
}

export interface ByteRange {
  readonly start: number;
  readonly bytes: number;
}

/** @returns Undefined for anything but one range, which HTTP then ignores. @throws S3Error for a range outside of the object */
export function rangeOf(header: string, size: number): ByteRange | undefined {
  const [, first = '', last = ''] = /^bytes=(\d{0,20})-(\d{0,20})$/.exec(header) ?? [];
  if ((first === '' && last === '') || (last !== '' && Number(first) > Number(last))) return undefined;
  const start = first === '' ? Math.max(0, size - Number(last)) : Number(first);
  if (start >= size) throw new S3Error('InvalidRange', `The range is outside of the object's ${size} bytes`);
  return { start, bytes: (first === '' || last === '' ? size : Math.min(size, Number(last) + 1)) - start };
}
