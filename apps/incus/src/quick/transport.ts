import type { IncomingMessage } from 'node:http';
import { errorOfRepeated, isLostConnection } from '@incus/client/lost-connection.js';
import type { Transport, TransportRequest, Upgraded } from '@incus/client/transport.js';
import { connectFailure } from '@incus/client/unix-failure.js';
import { QuickBuffer } from './bytes.js';
import { Connection } from './connection.js';
import { host, needNode } from './host.js';
import type { Deadline } from './loop.js';

/** HTTP on the daemon's unix socket, in place of the client library's transport. */
export class UnixTransport implements Transport {
  readonly baseUrl = 'http://unix.socket';
  readonly serverCertificate = '';
  private readonly idle: Connection[] = [];

  constructor(readonly socketPath: string) {}

  async request(request: TransportRequest): Promise<IncomingMessage> {
    const kept = this.idle.pop();
    const connection = kept ?? this.connect();
    let head: Head;
    try {
      head = await exchange(connection, request);
    } catch (error) {
      connection.close();
      if (kept === undefined || !isLostConnection(error)) throw connectFailure(error, this.socketPath);
      // The server closed a connection that was idle. Node sends the request again, too.
      this.close();
      return this.request(request).catch((again: unknown) => {
        throw errorOfRepeated(request.method, connectFailure(error, this.socketPath), again);
      });
    }
    return this.named(this.finish(connection, request, head));
  }

  async upgrade(request: TransportRequest): Promise<Upgraded | IncomingMessage> {
    const connection = this.connect();
    const head = await this.named(exchange(connection, request));
    if (head.statusCode === 101) return { socket: connection, head: new QuickBuffer(0), headers: head.headers } as unknown as Upgraded;
    return this.named(this.finish(connection, request, head));
  }

  close(): void {
    for (const connection of this.idle.splice(0)) connection.close();
  }

  /** Reads the body of a reply, and keeps the connection for the next request. */
  private async finish(connection: Connection, { method }: TransportRequest, head: Head): Promise<IncomingMessage> {
    const hasNone = method === 'HEAD' || head.statusCode === 204 || head.statusCode === 304;
    const body = hasNone ? new QuickBuffer(0) : await bodyOf(connection, head.headers);
    if (connection.isEnded || head.headers['connection'] === 'close') connection.close();
    else this.idle.push(connection);
    const chunks = async function* (): AsyncGenerator<QuickBuffer> {
      yield body;
    };
    return { ...head, [Symbol.asyncIterator]: chunks } as unknown as IncomingMessage;
  }

  private connect(): Connection {
    try {
      return new Connection(host.connect(this.socketPath));
    } catch (error) {
      throw connectFailure(error, this.socketPath);
    }
  }

  /** Names the daemon in the errors of a connection. */
  private named<T>(work: Promise<T>): Promise<T> {
    return work.catch((error: unknown) => {
      throw connectFailure(error, this.socketPath);
    });
  }
}

interface Head {
  readonly statusCode: number;
  readonly statusMessage: string;
  readonly headers: Readonly<Record<string, string>>;
}

async function exchange(connection: Connection, { method, path, headers, body, signal }: TransportRequest): Promise<Head> {
  if (body !== undefined && typeof body !== 'string' && !(body instanceof Uint8Array)) needNode('streams');
  const content = QuickBuffer.from(body ?? '');
  const fields = { host: 'unix.socket', ...headers, ...(body === undefined ? {} : { 'content-length': content.length }) };
  const lines = [`${method} ${path} HTTP/1.1`, ...Object.entries(fields).map(([name, value]) => `${name}: ${value}`), '', ''];
  connection.deadline = signal as unknown as Deadline | undefined;
  await connection.send(QuickBuffer.concat([QuickBuffer.from(lines.join('\r\n')), content]));
  const [status = '', ...replied] = (await connection.until('\r\n\r\n')).split('\r\n');
  const [, code, statusMessage = ''] = /^HTTP\/1\.[01] (\d{3}) ?(.*)$/.exec(status) ?? [];
  if (code === undefined) throw Object.assign(new Error(`Invalid status line: ${status}`), { code: 'HPE_INVALID_CONSTANT' });
  return { statusCode: Number(code), statusMessage, headers: headersOf(replied) };
}

/** Repeated headers are joined by commas, as in Node. */
function headersOf(lines: readonly string[]): Head['headers'] {
  const headers = new Map<string, string>();
  for (const line of lines) {
    const colon = line.indexOf(':');
    const [name, value] = [line.slice(0, colon).toLowerCase(), line.slice(colon + 1).trim()];
    headers.set(name, headers.has(name) ? `${headers.get(name)}, ${value}` : value);
  }
  return Object.fromEntries(headers);
}

async function bodyOf(connection: Connection, headers: Head['headers']): Promise<QuickBuffer> {
  const length = headers['content-length'];
  if (headers['transfer-encoding'] !== 'chunked') return length === undefined ? connection.rest() : connection.take(Number(length));
  const parts: Uint8Array[] = [];
  for (;;) {
    const size = Number.parseInt(await connection.until('\r\n'), 16);
    const part = await connection.take(size);
    await connection.until('\r\n');
    if (size === 0) return QuickBuffer.concat(parts);
    parts.push(part);
  }
}
