import type { ServerResponse } from 'node:http';
import { clock } from '../../../core/clock.js';
import type { ObjectMeta } from '../objects/object-meta.js';
import type { Content } from '../objects/object-staging.js';
import type { ObjectStore } from '../objects/object-store.js';
import type { Payload } from '../protocol/payload.js';
import { S3Error } from '../protocol/s3-error.js';
import type { S3Request } from '../protocol/s3-request.js';
import { element, NAMESPACE, XML_DECLARATION, type XmlFields } from '../protocol/xml.js';

/** An authorized request, with the objects of its bucket. */
export interface Exchange {
  readonly request: S3Request;
  readonly response: ServerResponse;
  readonly store: ObjectStore;
  /** Aborts when the client disconnects or the bucket is deleted. */
  readonly signal: AbortSignal;
  /** @param headers Those that describe the body. Default: all. */
  readonly payload: (headers?: S3Request['headers']) => Payload;
}

/** Of one upload, part or copy, as in S3. */
const CONTENT_BYTES_MAX = 5 * 1024 ** 3;
const KEEP_ALIVE_MS = 10_000;

export const quoted = ({ etag }: Pick<ObjectMeta, 'etag'>): string => `"${etag}"`;
export const isoTime = (time: string): string => new Date(time).toISOString();
export const ownerOf = (name: string): XmlFields => ({ ID: name, DisplayName: name });

/** Also ends a reply that {@link patiently} has begun. */
export function sendXml(response: ServerResponse, status: number, xml: string): void {
  if (response.headersSent) return void response.end(xml);
  const body = Buffer.from(`${XML_DECLARATION}${xml}`);
  response.writeHead(status, { 'content-type': 'application/xml', 'content-length': body.length }).end(body);
}

export const sendResult = (response: ServerResponse, name: string, fields: XmlFields[string]): void =>
  sendXml(response, 200, element(`${name} ${NAMESPACE}`, fields));

export function sendError(response: ServerResponse, { status, code, message }: S3Error): void {
  sendXml(response, status, element('Error', { Code: code, Message: message }));
}

/** Keeps the connection alive with blanks during a long copy, as S3 does. A failure then comes with the status 200. */
export async function patiently<T>(response: ServerResponse, work: Promise<T>): Promise<T> {
  const timer = clock.every(KEEP_ALIVE_MS, () => {
    if (response.headersSent) response.write(' ');
    else response.writeHead(200, { 'content-type': 'application/xml' }).write(XML_DECLARATION);
  });
  try {
    return await work;
  } finally {
    clearInterval(timer);
  }
}

/** The length must be known in advance, because it is reserved in the bucket. @throws S3Error */
export function sized({ bytes, chunks, checksum }: Payload): Content {
  if (bytes === undefined) throw new S3Error('MissingContentLength', 'The request needs a Content-Length');
  if (bytes > CONTENT_BYTES_MAX) throw new S3Error('EntityTooLarge', 'One request may write 5 GiB. Use a multipart upload');
  return { bytes, chunks, checksum };
}
