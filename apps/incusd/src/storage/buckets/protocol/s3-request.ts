import { S3Error } from './s3-error.js';

/** A request in path style: `/BUCKET/KEY`. */
export interface S3Request {
  readonly method: string;
  /** As it was sent, without the query. */
  readonly rawPath: string;
  readonly path: string;
  /** Empty in a request for the list of buckets. */
  readonly bucket: string;
  /** Empty in a request about the bucket. */
  readonly key: string;
  readonly query: ReadonlyMap<string, string>;
  /** Names are in lower case. Values have one character for each byte, and repeated ones are joined with commas. */
  readonly headers: ReadonlyMap<string, string>;
}

/** Dots and repeated slashes in the path are not resolved: they belong to the key. @throws S3Error */
export function parseRequest(method: string, url: string, rawHeaders: readonly string[]): S3Request {
  if (!/^\/[!-~]*$/.test(url)) throw new S3Error('InvalidURI', 'The URL must be a path of ASCII characters');
  const [rawPath, search] = cut(url, '?');
  const path = decoded(rawPath);
  const [bucket, key] = cut(path.slice(1), '/');
  const query = new Map<string, string>();
  for (const pair of search.split('&').filter(Boolean)) {
    const [name, value] = cut(pair.replaceAll('+', ' '), '=');
    if (query.has(decoded(name))) throw new S3Error('InvalidArgument', 'A query parameter is repeated');
    query.set(decoded(name), decoded(value));
  }
  const headers = new Map<string, string>();
  for (let at = 0; at < rawHeaders.length; at += 2) {
    const [name, value] = [(rawHeaders[at] ?? '').toLowerCase(), rawHeaders[at + 1] ?? ''];
    headers.set(name, headers.has(name) ? `${headers.get(name)},${value}` : value);
  }
  return { method, rawPath, path, bucket, key, query, headers };
}

/** The parts before and after the first separator. */
export function cut(text: string, separator: string): [string, string] {
  const at = text.indexOf(separator);
  return at < 0 ? [text, ''] : [text.slice(0, at), text.slice(at + separator.length)];
}

/** @throws S3Error */
export function decoded(text: string): string {
  try {
    return decodeURIComponent(text);
  } catch {
    throw new S3Error('InvalidURI', 'The URL is not valid UTF-8 in percent-encoding');
  }
}

/** Percent-encoding as signatures define it. */
export const encoded = (text: string): string =>
  encodeURIComponent(text).replace(/[!'()*]/g, (char) => `%${char.charCodeAt(0).toString(16).toUpperCase()}`);

export const encodedPath = (path: string): string => path.split('/').map(encoded).join('/');

/** The UTF-8 of a text, with one character for each byte. Headers have this form, and in it strings compare in S3's order. */
export const bytesOf = (text: string): string => Buffer.from(text).toString('latin1');
export const textOf = (bytes: string): string => Buffer.from(bytes, 'latin1').toString();

/** @throws S3Error unless the value is a whole number */
export function wholeNumber(name: string, value: string): number {
  if (!/^\d{1,15}$/.test(value)) throw new S3Error('InvalidArgument', `${name} must be a whole number`);
  return Number(value);
}
