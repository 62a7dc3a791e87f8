import type { IncomingMessage } from 'node:http';
import type { Transport, TransportRequest, Upgraded } from '@incus/client/transport.js';
import { connectFailure } from '@incus/client/unix-failure.js';
import { QuickBuffer } from './bytes.js';
import { Connection } from './connection.js';
import { host, needNode } from './host.js';
import type { Deadline } from './loop.js';

/** Whether the command may change something here, where Node cannot take over afterwards. */
export const changes = { areAllowed: false };

/** HTTP on the daemon's unix socket, in place of the client library's transport. */
export class UnixTransport implements Transport {
  readonly baseUrl = 'http://unix.socket';
  readonly serverCertificate = '';
  private readonly idle: Connection[] = [];

  constructor(readonly socketPath: string) {}

  async request(request: TransportRequest): Promise<IncomingMessage> {
    if (request.method !== 'GET') {
      if (!changes.areAllowed) needNode('this change');
      host.commit();
    }
    const connection = this.idle.pop() ?? connected(this.socketPath);
    const head = await exchange(connection, request);
    const hasNone = request.method === 'HEAD' || head.statusCode === 204 || head.statusCode === 304;
    const body = hasNone ? new QuickBuffer(0) : await bodyOf(connection, head.headers);
    if (connection.isEnded || head.headers['connection'] === 'close') connection.close();
    else this.idle.push(connection);
    const chunks = async function* (): AsyncGenerator<QuickBuffer> {
      yield body;
    };
    return { ...head, [Symbol.asyncIterator]: chunks } as unknown as IncomingMessage;
  }

  async upgrade(request: TransportRequest): Promise<Upgraded> {
    const connection = connected(this.socketPath);
    const { statusCode, headers } = await exchange(connection, request);
    if (statusCode !== 101) throw new Error(`The server refused a websocket: ${statusCode}`);
    return { socket: connection, head: new QuickBuffer(0), headers } as unknown as Upgraded;
  }

  close(): void {
    for (const connection of this.idle.splice(0)) connection.close();
  }
}

function connected(path: string): Connection {
  try {
    return new Connection(host.connect(path));
  } catch (error) {
    const failure = connectFailure(error, path);
    // Node words the rare errors; once a change is sent, it cannot take over.
    if (failure === error) host.handOver();
    throw failure;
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
  if (code === undefined) throw new Error(`Not an answer of HTTP: ${status}`);
  const split = (line: string, colon = line.indexOf(':')): [string, string] => [
    line.slice(0, colon).toLowerCase(),
    line.slice(colon + 1).trim(),
  ];
  return { statusCode: Number(code), statusMessage, headers: Object.fromEntries(replied.map((line) => split(line))) };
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
