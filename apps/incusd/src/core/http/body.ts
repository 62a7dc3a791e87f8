import type { FastifyRequest } from 'fastify';
import { Fault, invalid } from '@incus/base/fault.js';
import { formatByteSizeIec } from '@incus/api/values/units.js';
import { allowanceOf } from './body-allowance.js';
import { JsonShape } from './json-shape.js';

/**
 * The longest body of a request that is no upload; parsing it keeps all other requests waiting. Incus takes any size, but one change
 * of the database holds 4 MiB: that fits here even where JSON writes a text with twice as many characters.
 */
const BODY_BYTES_MAX = 8 * 1024 * 1024;

/** The JSON body of a route that reads its body itself. @throws Fault `invalid`, `too-large` */
export async function readJson(request: FastifyRequest, bytesMax = BODY_BYTES_MAX): Promise<unknown> {
  // It replaces the stream, so that the request can be repeated.
  request.body = await receiveJson((request.body ?? []) as AsyncIterable<Buffer>, bytesMax);
  return requireBody(request.body);
}

/** A JSON body, undefined for an empty one. @throws Fault `invalid`, also for one that is out of all proportion; `too-large` */
export async function receiveJson(payload: AsyncIterable<Buffer>, bytesMax = BODY_BYTES_MAX): Promise<unknown> {
  const shape = new JsonShape();
  const body = await readAll(payload, bytesMax, (chunk) => shape.add(chunk));
  if (shape.problem !== undefined) throw invalid(`The request body has ${shape.problem}`);
  return parseJson(body);
}

/** @throws Fault `invalid` with Go's word for a body that is not there, which clients show. */
export function requireBody(body: unknown): unknown {
  if (body === undefined) throw invalid('EOF');
  return body;
}

/** What is too large is read on for a while: a client that is cut off while it writes may never see why. */
const OVERFLOW_BYTES_MAX = 8 * 1024 * 1024;

/** @param look Sees every chunk as it comes. @throws Fault `too-large`, `too-many` */
export async function readAll(
  payload: AsyncIterable<Buffer> | Iterable<Buffer>,
  bytesMax = BODY_BYTES_MAX,
  look?: (chunk: Buffer) => void,
): Promise<Buffer> {
  const chunks: Buffer[] = [];
  let size = 0;
  const allowance = allowanceOf(payload);
  try {
    for await (const chunk of payload) {
      size += chunk.length;
      allowance?.grow(Math.min(size, bytesMax));
      look?.(chunk);
      if (size <= bytesMax) chunks.push(chunk);
      else if (size > bytesMax + OVERFLOW_BYTES_MAX) break;
    }
  } finally {
    allowance?.release();
  }
  if (size > bytesMax) throw new Fault('too-large', `The request body is larger than ${formatByteSizeIec(bytesMax, 0)}`);
  return Buffer.concat(chunks);
}

/** @returns Undefined for an empty body: routes that want one say so. @throws Fault `invalid` */
export function parseJson(body: Buffer): unknown {
  if (body.length === 0) return undefined;
  try {
    return JSON.parse(wellFormed(body.toString('utf8'))) as unknown;
  } catch (cause) {
    throw new Fault('invalid', `Invalid JSON: ${(cause as Error).message}`, {}, { cause });
  }
}

/**
 * Halves of surrogate pairs, which only escapes can bring, become the replacement character: they could be stored, but
 * would come back as something else.
 */
const wellFormed = (json: string): string =>
  /\\u[dD][89a-fA-F]/.test(json) ? json.replace(ESCAPE, (escape) => (LONE_SURROGATE.test(escape) ? '\\ufffd' : escape)) : json;

/** One escape of a JSON text; of a surrogate pair, both. */
const ESCAPE = /\\(?:u[dD][89abAB][0-9a-fA-F]{2}\\u[dD][c-fC-F][0-9a-fA-F]{2}|u[0-9a-fA-F]{4}|.)/gs;
const LONE_SURROGATE = /^\\u[dD][89a-fA-F][0-9a-fA-F]{2}$/;
