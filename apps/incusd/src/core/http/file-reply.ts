import type { IncomingMessage, ServerResponse } from 'node:http';
import { type FileHandle, open } from '@incus/drivers/host/lanes/files.js';
import { headerText, hijacked, type Reply } from './reply.js';

export interface ServedFile {
  /** How the client is to name it; undefined: it is shown, not kept. */
  readonly fileName?: string;
  readonly path: string;
}

type Headers = Readonly<Record<string, string>>;
type Range =
  { readonly kind: 'all' } | { readonly kind: 'part'; readonly first: number; readonly last: number } | { readonly kind: 'impossible' };

const CHUNK_BYTES = 512 * 1024;

/** One file as the whole body. Interrupted downloads go on with `Range`, caches ask with `If-Modified-Since`. */
export const fileReply = (served: ServedFile, headers: Headers): Reply =>
  hijacked((response, request) => answerWithFile(served, headers, request, response));

export async function answerWithFile(
  served: ServedFile,
  headers: Headers,
  request: IncomingMessage,
  response: ServerResponse,
): Promise<void> {
  // Opened once: size, time and content are those of the same file, whatever happens to its name meanwhile.
  const file = await open(served.path, 'r');
  try {
    const named: Headers = served.fileName === undefined ? {} : { 'content-disposition': `inline;filename=${headerText(served.fileName)}` };
    await sendFile(file, { 'content-type': 'application/octet-stream', ...headers, ...named }, request, response);
  } finally {
    await file.close();
  }
}

async function sendFile(file: FileHandle, headers: Headers, request: IncomingMessage, response: ServerResponse): Promise<void> {
  const { size, mtimeMs } = await file.stat();
  const modified = new Date(mtimeMs).toUTCString();
  const common = { ...headers, 'last-modified': modified };
  const range = rangeOf(request, size, modified);
  if (isUnchanged(request, modified)) {
    response.writeHead(304, common).end();
    return;
  }
  if (range.kind === 'impossible') {
    response.writeHead(416, { ...common, 'content-range': `bytes */${size}`, 'content-length': 0 }).end();
    return;
  }
  const { first, last } = range.kind === 'part' ? range : { first: 0, last: size - 1 };
  const partial = range.kind === 'part' ? { 'content-range': `bytes ${first}-${last}/${size}` } : {};
  const content = { 'accept-ranges': 'bytes', 'content-length': last - first + 1 };
  response.writeHead(range.kind === 'part' ? 206 : 200, { ...common, ...content, ...partial });
  if (request.method !== 'HEAD') await copyTo(response, file, first, last);
  response.end();
}

/**
 * Two buffers take turns: one is read into while the other is on its way to the client. A read stream would allocate
 * anew for every chunk, which costs more than the copying.
 */
async function copyTo(response: ServerResponse, file: FileHandle, first: number, last: number): Promise<void> {
  let [ready, spare] = [Buffer.allocUnsafe(CHUNK_BYTES), Buffer.allocUnsafe(CHUNK_BYTES)];
  let sending: Promise<void> = Promise.resolve();
  for (let position = first; position <= last;) {
    const { bytesRead } = await file.read(ready, 0, Math.min(CHUNK_BYTES, last - position + 1), position);
    if (bytesRead === 0) throw new Error('the file was truncated while it was read');
    await sending;
    sending = write(response, ready.subarray(0, bytesRead));
    // Its failure is seen where it is awaited; until then it must not count as unhandled.
    sending.catch(() => undefined);
    position += bytesRead;
    [ready, spare] = [spare, ready];
  }
  await sending;
}

/** Resolves when the bytes have left this process. */
function write(response: ServerResponse, bytes: Buffer): Promise<void> {
  return new Promise((resolve, reject) => {
    const gone = (): void => reject(new Error('the client disconnected'));
    if (response.destroyed) return gone();
    response.once('close', gone);
    response.write(bytes, (error) => {
      response.removeListener('close', gone);
      if (error === null || error === undefined) resolve();
      else reject(error);
    });
  });
}

export const isUnchanged = (request: Pick<IncomingMessage, 'headers'>, modified: string): boolean => {
  const since = Date.parse(request.headers['if-modified-since'] ?? '');
  return !Number.isNaN(since) && request.headers.range === undefined && Date.parse(modified) <= since;
};

/** A single range of bytes. Several, or what cannot be read, mean the whole file, as the standard allows. */
export function rangeOf(request: Pick<IncomingMessage, 'headers'>, size: number, modified: string): Range {
  const condition = request.headers['if-range'];
  const match = /^bytes=(\d{0,15})-(\d{0,15})$/.exec(request.headers.range ?? '');
  const [, from = '', to = ''] = match ?? [];
  if (match === null || (from === '' && to === '') || (condition !== undefined && condition !== modified)) return { kind: 'all' };
  const first = from === '' ? Math.max(0, size - Number(to)) : Number(from);
  const last = from === '' || to === '' ? size - 1 : Math.min(Number(to), size - 1);
  if (from !== '' && to !== '' && Number(to) < first) return { kind: 'all' };
  return first >= size ? { kind: 'impossible' } : { kind: 'part', first, last };
}
