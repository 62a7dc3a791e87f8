import { Readable } from 'node:stream';
import type { FastifyRequest } from 'fastify';
import { receiveJson } from '../../core/http/body.js';
import { JsonShape } from '../../core/http/json-shape.js';

export type UploadBody = { readonly kind: 'json'; readonly value: unknown } | { readonly kind: 'upload'; readonly stream: Readable };

/** A JSON body is cut off here; an image that merely begins like one is longer. */
const JSON_BYTES_MAX = 1024 * 1024;

/**
 * The same route takes a JSON body and the image itself, and clients are free with Content-Type: what is a JSON object
 * is a request, anything else an image.
 * @throws Fault `invalid` for a body that claims to be JSON and is not.
 */
export async function uploadBodyOf(request: Pick<FastifyRequest, 'body'>, contentType: string): Promise<UploadBody> {
  const stream = (request.body as Readable | undefined) ?? Readable.from([]);
  // Giving up in the middle must not end the connection: there is an answer to send.
  const chunks = stream.iterator({ destroyOnReturn: false }) as AsyncIterableIterator<Buffer>;
  if (contentType.startsWith('application/json')) return { kind: 'json', value: await receiveJson(stream) };
  if (contentType.startsWith('multipart/form-data')) return { kind: 'upload', stream };
  const { head, isAll } = await readHead(chunks);
  const value = isAll && beginsLikeAnObject(head) ? parsed(head) : undefined;
  if (value !== undefined) return { kind: 'json', value };
  if (isAll) return { kind: 'upload', stream: Readable.from([head], { objectMode: false }) };
  stream.unshift(head);
  return { kind: 'upload', stream };
}

/** As much as it takes to know that it is no JSON object; all of it when it may be one. */
async function readHead(chunks: AsyncIterator<Buffer>): Promise<{ readonly head: Buffer; readonly isAll: boolean }> {
  let head: Buffer = Buffer.alloc(0);
  while (head.length <= JSON_BYTES_MAX) {
    const next = await chunks.next();
    if (next.done === true) return { head, isAll: true };
    head = Buffer.concat([head, next.value]);
    if (!beginsLikeAnObject(head)) break;
  }
  await chunks.return?.();
  return { head, isAll: false };
}

const beginsLikeAnObject = (head: Buffer): boolean => /^\s*[{]/.test(head.toString('latin1', 0, 64));

/** Undefined for what is not JSON after all. */
function parsed(body: Buffer): unknown {
  const shape = new JsonShape();
  shape.add(body);
  if (shape.problem !== undefined) return undefined;
  try {
    return JSON.parse(body.toString('utf8')) as unknown;
  } catch {
    return undefined;
  }
}
