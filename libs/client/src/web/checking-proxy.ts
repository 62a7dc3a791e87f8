import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { createServer, type IncomingMessage, type ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';
import { type Duplex, pipeline } from 'node:stream';
import { Fault, messageOf } from '@incus/base/fault.js';
import type { WebClient } from './web-client.js';

/** skopeo downloads six layers at a time. */
const CONNECTIONS_MAX = 64;
const HOP_HEADERS = new Set(['connection', 'host', 'keep-alive', 'proxy-authorization', 'proxy-connection', 'transfer-encoding']);

/**
 * Runs `work` with the URL of an HTTP proxy on loopback, for a child program. The proxy makes each connection with `web`, so its check
 * and its proxies apply. The URL has a password that is valid for this call only.
 *
 * @throws The Fault with which `web` refused a connection, if `work` fails after that
 */
export async function withCheckingProxy<T>(web: WebClient, work: (url: string) => Promise<T>): Promise<T> {
  const proxy = new CheckingProxy(web);
  try {
    return await work(await proxy.listen());
  } catch (error) {
    throw proxy.refusal ?? error;
  } finally {
    proxy.close();
  }
}

class CheckingProxy {
  refusal: Fault | undefined;
  private readonly login = `incus:${randomBytes(24).toString('hex')}`;
  private readonly server = createServer((request, response) => void this.forward(request, response));
  private readonly closed = new AbortController();
  private readonly sockets = new Set<Duplex>();

  constructor(private readonly web: WebClient) {
    this.server.maxConnections = CONNECTIONS_MAX;
    this.server.on('connection', (socket) => this.own(socket));
    this.server.on('connect', (request, socket, head) => void this.tunnel(request, socket, head));
  }

  async listen(): Promise<string> {
    await once(this.server.listen(0, '127.0.0.1'), 'listening');
    return `http://${this.login}@127.0.0.1:${(this.server.address() as AddressInfo).port}`;
  }

  close(): void {
    this.closed.abort();
    this.server.close();
    for (const socket of this.sockets) socket.destroy();
  }

  private own(socket: Duplex): void {
    if (this.closed.signal.aborted) socket.destroy();
    this.sockets.add(socket);
    socket.once('close', () => this.sockets.delete(socket));
    // The child program reports a connection that breaks.
    socket.on('error', () => socket.destroy());
  }

  private async tunnel(request: IncomingMessage, client: Duplex, head: Buffer): Promise<void> {
    if (!this.isKnown(request)) return void client.end('HTTP/1.1 407 Proxy Authentication Required\r\n\r\n');
    try {
      const server = await this.web.connect(`https://${request.url ?? ''}`, this.closed.signal);
      this.own(server);
      client.write('HTTP/1.1 200 OK\r\n\r\n');
      server.write(head);
      pipeline(client, server, () => server.destroy());
      pipeline(server, client, () => client.destroy());
    } catch (error) {
      client.end(`HTTP/1.1 ${this.statusOf(error)} ${reasonOf(error)}\r\n\r\n`);
    }
  }

  private async forward(request: IncomingMessage, response: ServerResponse): Promise<void> {
    if (!this.isKnown(request)) return void response.writeHead(407).end();
    try {
      const { method, url = '' } = request;
      const body = method === 'GET' || method === 'HEAD' ? undefined : request;
      const reply = await this.web.exchange(url, { method, headers: headersOf(request), body, signal: this.closed.signal });
      pipeline(reply, response.writeHead(reply.statusCode ?? 502, headersOf(reply)), () => reply.destroy());
    } catch (error) {
      response.writeHead(this.statusOf(error), reasonOf(error)).end();
    }
  }

  private isKnown({ headers }: IncomingMessage): boolean {
    return headers['proxy-authorization'] === `Basic ${Buffer.from(this.login).toString('base64')}`;
  }

  private statusOf(error: unknown): number {
    if (!(error instanceof Fault)) return 502;
    this.refusal ??= error;
    return 403;
  }
}

/** Go programs show the reason phrase in their error. */
const reasonOf = (error: unknown): string =>
  messageOf(error)
    .replace(/[^ -~]/g, ' ')
    .slice(0, 200);

const headersOf = ({ headers }: IncomingMessage): Record<string, string> =>
  Object.fromEntries(Object.entries(headers).flatMap(([name, value]) => (HOP_HEADERS.has(name) ? [] : [[name, String(value)]])));
