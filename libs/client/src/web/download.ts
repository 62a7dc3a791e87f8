import type { IncomingMessage } from 'node:http';
import { PROGRESS_MIN, ProgressGuard, TooSlow } from './progress-guard.js';
import type { WebClient } from './web-client.js';

export interface DownloadOptions {
  readonly signal?: AbortSignal | undefined;
  /** Told before the first bytes; `undefined`: the server does not say how many there will be. */
  readonly onTotal?: (bytes: number | undefined) => void;
  /** Most bytes. What is longer fails. */
  readonly bytesMax?: number | undefined;
}

/** A download that broke off goes on this often without progress in between. */
const ATTEMPTS_MAX = 3;

/** A file on a web server, as {@link bodyOf} has it. @throws Error with the server's status */
export async function* download(web: WebClient, url: string, options: DownloadOptions = {}): AsyncGenerator<Buffer> {
  const { signal } = options;
  const first = await web.follow(url, { signal });
  if (first.statusCode !== 200) {
    first.destroy();
    throw new StatusFault(url, first);
  }
  yield* bodyOf(first, url, (headers) => web.follow(url, { headers, signal }), options);
}

/**
 * The body of an answer, as it comes. Where the connection breaks, it goes on at that byte if the server can do that and
 * the file is still the same; who wants to be certain of the whole checks its hash.
 *
 * @param again Asks the same with further headers. @throws Error the last failure, when the body cannot be had completely
 */
export async function* bodyOf(
  first: IncomingMessage,
  url: string,
  again: (headers: Readonly<Record<string, string>>) => Promise<IncomingMessage>,
  options: DownloadOptions = {},
): AsyncGenerator<Buffer> {
  const { signal, onTotal, bytesMax = Infinity } = options;
  const total = lengthOf(first);
  onTotal?.(total);
  const validator = validatorOf(first);
  let reply = first;
  let bytes = 0;
  const guard = new ProgressGuard();
  for (let failures = 0; ;) {
    const [current, resumedAt] = [reply, bytes];
    try {
      for await (const chunk of guard.watch(current)) {
        bytes += chunk.length;
        if (bytes - resumedAt >= PROGRESS_MIN.bytes) failures = 0;
        if (bytes > bytesMax) throw new TooLong(bytesMax);
        yield chunk;
      }
      if (total === undefined || bytes >= total) return;
      throw new Error(`Unable to fetch ${url}: the connection ended after ${bytes} of ${total} bytes`);
    } catch (error) {
      const isFinal = signal?.aborted === true || error instanceof TooLong || error instanceof TooSlow;
      const mayResume = validator !== undefined && !isFinal && ++failures < ATTEMPTS_MAX;
      if (!mayResume) throw error;
      reply = await resume(again, bytes, validator, error);
    } finally {
      current.destroy();
    }
  }
}

/** @throws Error what interrupted the download, when the server does not go on there. */
async function resume(
  again: (headers: Readonly<Record<string, string>>) => Promise<IncomingMessage>,
  bytes: number,
  validator: string,
  cause: unknown,
): Promise<IncomingMessage> {
  const reply = await again({ range: `bytes=${bytes}-`, 'if-range': validator });
  const starts = /^bytes (\d+)-/.exec(reply.headers['content-range'] ?? '')?.[1];
  if (reply.statusCode === 206 && starts === String(bytes)) return reply;
  reply.destroy();
  throw cause;
}

/** The server did not give the file. */
export class StatusFault extends Error {
  readonly status: number;

  constructor(url: string, reply: IncomingMessage) {
    super(`Unable to fetch ${url}: ${String(reply.statusCode)} ${reply.statusMessage ?? ''}`.trim());
    this.status = reply.statusCode ?? 0;
  }
}

class TooLong extends Error {
  constructor(bytesMax: number) {
    super(`The file is larger than ${bytesMax} bytes`);
  }
}

function lengthOf(reply: IncomingMessage): number | undefined {
  const text = reply.headers['content-length'];
  return text === undefined || !/^\d{1,15}$/.test(text) ? undefined : Number(text);
}

/** What tells one version of the file from another; undefined where the server cannot go on in the middle. */
function validatorOf(reply: IncomingMessage): string | undefined {
  if (reply.headers['accept-ranges'] !== 'bytes') return undefined;
  const { etag } = reply.headers;
  return etag !== undefined && !etag.startsWith('W/') ? etag : reply.headers['last-modified'];
}
