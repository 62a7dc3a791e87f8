import { createHash, randomBytes } from 'node:crypto';
import type { IncomingMessage } from 'node:http';
import { Readable } from 'node:stream';
import { errorEnvelope } from '@incus/api/values/envelope.js';
import { messageOf } from '@incus/base/fault.js';
import type { Transport, TransportRequest, Upgraded } from '../transport.js';
import { download } from '../web/download.js';
import type { StreamCatalog } from '@incus/api/images/stream-catalog.js';
import type { StreamFile, StreamImage } from '@incus/api/images/stream-products.js';
import type { SimplestreamsClient } from './simplestreams-client.js';

/**
 * Lets a simplestreams server be looked at as if it were an Incus server with public images: what lists, shows and fetches
 * images works with both. Anything else it refuses.
 */
export class SimplestreamsTransport implements Transport {
  readonly baseUrl: string;
  readonly socketPath = '';
  private known: Promise<StreamCatalog> | undefined;

  constructor(
    private readonly client: SimplestreamsClient,
    readonly serverCertificate = '',
  ) {
    this.baseUrl = client.url;
  }

  async request({ method, path, signal }: TransportRequest): Promise<IncomingMessage> {
    const url = new URL(path, 'http://streams');
    const segments = url.pathname.split('/').slice(1).map(decodeURIComponent);
    if (method !== 'GET') return failure(400, 'The simplestreams protocol is read-only');
    const catalog = await (this.known ??= this.client.catalog(signal));
    const [, what, name, detail, ...more] = segments;
    if (what === undefined)
      return success({ api_extensions: [], api_status: 'stable', api_version: '1.0', auth: 'untrusted', public: true });
    if (what !== 'images') return failure(404, 'The simplestreams protocol supports images only');
    if (name === undefined) return this.list(catalog, url.searchParams);
    if (name === 'aliases') return aliasReply(catalog, detail === undefined ? undefined : [detail, ...more].join('/'), url.searchParams);
    let found: StreamImage;
    try {
      found = catalog.find(name);
    } catch (error) {
      return failure(404, `Failed getting image: ${messageOf(error)}`);
    }
    return detail === 'export' ? this.files(found, signal) : success(found.image);
  }

  upgrade(): Promise<Upgraded | IncomingMessage> {
    return Promise.reject(new Error('The simplestreams protocol does not support websockets'));
  }

  close(): void {
    // Every connection ends with its request.
  }

  private list(catalog: StreamCatalog, query: URLSearchParams): IncomingMessage {
    if ((query.get('filter') ?? '') !== '') return failure(400, 'GetImagesWithFilter is not supported by the simplestreams protocol');
    const images = catalog.images();
    return success(query.get('recursion') === '1' ? images : images.map((image) => `/1.0/images/${image.fingerprint}`));
  }

  private files({ image, metadata, rootfs }: StreamImage, signal: AbortSignal | undefined): IncomingMessage {
    const nameOf = ({ path }: StreamFile): string => path.slice(path.lastIndexOf('/') + 1);
    if (rootfs === undefined) {
      const headers = { 'content-disposition': `inline;filename=${nameOf(metadata)}`, 'content-length': String(metadata.bytes) };
      return reply(200, this.checked(metadata, signal), { 'content-type': 'application/octet-stream', ...headers });
    }
    const boundary = randomBytes(30).toString('hex');
    const head = (field: string, file: StreamFile): Buffer =>
      Buffer.from(
        `--${boundary}\r\nContent-Disposition: form-data; name="${field}"; filename="${nameOf(file)}"\r\nContent-Type: application/octet-stream\r\n\r\n`,
      );
    const parts = [
      { file: metadata, head: head('metadata', metadata) },
      { file: rootfs, head: head(image.type === 'virtual-machine' ? 'rootfs.img' : 'rootfs', rootfs) },
    ];
    const end = Buffer.from(`--${boundary}--\r\n`);
    const checked = (file: StreamFile): AsyncGenerator<Buffer> => this.checked(file, signal);
    const body = async function* (): AsyncGenerator<Buffer> {
      for (const part of parts) {
        yield part.head;
        yield* checked(part.file);
        yield Buffer.from('\r\n');
      }
      yield end;
    };
    const length = parts.reduce((sum, part) => sum + part.head.length + part.file.bytes + 2, end.length);
    return reply(200, body(), { 'content-type': `multipart/form-data; boundary=${boundary}`, 'content-length': String(length) });
  }

  /** @throws Error when the file is not what the index says. */
  private async *checked(file: StreamFile, signal: AbortSignal | undefined): AsyncGenerator<Buffer> {
    const hash = createHash('sha256');
    const url = this.client.fileUrl(file.path);
    for await (const chunk of download(this.client.web, url, { signal, bytesMax: file.bytes })) {
      hash.update(chunk);
      yield chunk;
    }
    const found = hash.digest('hex');
    if (found !== file.sha256) throw new Error(`Hash mismatch for ${url}: ${found} != ${file.sha256}`);
  }
}

/** @param name Undefined: all of them. `type` in the query says whether a virtual machine's is meant. */
function aliasReply(catalog: StreamCatalog, name: string | undefined, query: URLSearchParams): IncomingMessage {
  if (name === undefined) {
    const aliases = catalog.aliases();
    return success(query.get('recursion') === '1' ? aliases : aliases.map((alias) => `/1.0/images/aliases/${alias.name}`));
  }
  const alias = catalog.findAlias(name, query.get('type') ?? '');
  return alias === undefined ? failure(404, `Alias '${name}' doesn't exist`) : success(alias);
}

function reply(status: number, body: AsyncIterable<Buffer> | Buffer, headers: Readonly<Record<string, string>>): IncomingMessage {
  const stream = Buffer.isBuffer(body) ? Readable.from([body]) : Readable.from(body, { objectMode: false });
  // As much of it as readers of replies use.
  return Object.assign(stream, { statusCode: status, statusMessage: '', headers }) as unknown as IncomingMessage;
}

const json = (status: number, value: unknown): IncomingMessage =>
  reply(status, Buffer.from(JSON.stringify(value)), { 'content-type': 'application/json' });

export const success = (metadata: unknown): IncomingMessage =>
  json(200, { type: 'sync', status: 'Success', status_code: 200, operation: '', error_code: 0, error: '', metadata });

export const failure = (status: number, message: string): IncomingMessage => json(status, errorEnvelope(status, message));
