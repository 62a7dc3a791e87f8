import { once } from 'node:events';
import { createServer } from 'node:http';
import type { IncomingMessage, Server, ServerResponse } from 'node:http';
import type { AddressInfo, ListenOptions } from 'node:net';
import type { Duplex } from 'node:stream';
import { pipeline } from 'node:stream/promises';
import type { IncusClient } from '@incus/client/incus-client.js';
import { isUpgraded } from '@incus/client/transport.js';

const IDLE_CHECK_MS = 5000;

/** Hop-by-hop headers belong to one connection (RFC 9110 §7.6.1). */
const HOP_HEADERS: ReadonlySet<string> = new Set([
  'connection',
  'keep-alive',
  'transfer-encoding',
  'host',
  'proxy-connection',
  'te',
  'trailer',
]);

function forwarded(request: IncomingMessage): Record<string, string> {
  const headers: Record<string, string> = {};
  for (const [name, value] of Object.entries(request.headers)) {
    if (value !== undefined && !HOP_HEADERS.has(name)) headers[name] = Array.isArray(value) ? value.join(', ') : value;
  }
  // The server accepts a page's websocket only if its origin is the host that the browser asked for. Other requests must not
  // name this proxy, or login links would lead to it.
  return request.headers.upgrade === undefined ? headers : { ...headers, 'x-forwarded-host': request.headers.host ?? '' };
}

/** Says whether a request is passed on. When it is not, the guard has said what the response needs; it is sent as it is. */
export type Guard = (request: IncomingMessage) => Admission;
export interface Admission {
  readonly isAdmitted: boolean;
  /** Added to the response. */
  readonly headers?: Readonly<Record<string, string>>;
}

/** Passes requests on a local socket to the remote, over connections that stay open. */
export class LocalProxy {
  private active = 0;
  private served = 0;
  private readonly server: Server;

  /** @param guard Where others than the user could connect. Without one, all requests are passed on. */
  constructor(
    private readonly client: IncusClient,
    private readonly guard: Guard = () => ({ isAdmitted: true }),
  ) {
    // An upload of an ISO may take longer than Node's default limit of five minutes.
    this.server = createServer({ requestTimeout: 0 }, (request, response) => {
      void this.track(() => this.pass(request, response));
    });
    this.server.on('upgrade', (request, socket, head) => {
      void this.track(() => this.passUpgrade(request, socket, head));
    });
  }

  async listen(address: ListenOptions): Promise<void> {
    this.server.listen(address);
    await once(this.server, 'listening');
  }

  /** The port of a proxy that listens on TCP. */
  get port(): number {
    return (this.server.address() as AddressInfo).port;
  }

  /** @param idleSeconds Ends after so long without requests; 0 is never. */
  async ended(idleSeconds: number): Promise<void> {
    await new Promise<void>((resolve, reject) => {
      this.server.once('error', reject);
      if (idleSeconds > 0) this.watchIdle(idleSeconds, resolve);
    });
    this.close();
  }

  close(): void {
    this.server.close();
  }

  private async track(work: () => Promise<void>): Promise<void> {
    this.active++;
    this.served++;
    try {
      await work();
    } finally {
      this.active--;
    }
  }

  private async pass(request: IncomingMessage, response: ServerResponse): Promise<void> {
    const { isAdmitted, headers } = this.guard(request);
    if (!isAdmitted) {
      response.writeHead(401).end();
      return;
    }
    try {
      const body = request.method === 'GET' || request.method === 'HEAD' ? undefined : request;
      const reply = await this.client.transport.request({ method: request.method!, path: request.url!, headers: forwarded(request), body });
      response.writeHead(reply.statusCode!, { ...reply.headers, ...headers });
      await pipeline(reply, response);
    } catch (error) {
      // After the headers, the pipeline has closed both connections.
      if (!response.headersSent) response.writeHead(502).end(String(error));
    }
  }

  private async passUpgrade(request: IncomingMessage, socket: Duplex, head: Buffer): Promise<void> {
    if (!this.guard(request).isAdmitted) {
      socket.end('HTTP/1.1 401 Unauthorized\r\nConnection: close\r\n\r\n');
      return;
    }
    try {
      const headers = { ...forwarded(request), connection: 'Upgrade' };
      const reply = await this.client.transport.upgrade({ method: 'GET', path: request.url!, headers });
      if (!isUpgraded(reply)) {
        socket.end(`HTTP/1.1 ${reply.statusCode!} ${reply.statusMessage!}\r\nConnection: close\r\n\r\n`);
        return;
      }
      const lines = Object.entries(reply.headers).map(([name, value]) => `${name}: ${String(value)}`);
      socket.write(`HTTP/1.1 101 Switching Protocols\r\n${lines.join('\r\n')}\r\n\r\n`);
      socket.write(reply.head);
      reply.socket.write(head);
      socket.pipe(reply.socket).pipe(socket);
      socket.on('error', () => reply.socket.destroy());
      reply.socket.on('error', () => socket.destroy());
      await new Promise((resolve) => socket.once('close', resolve));
    } catch {
      socket.destroy(); // the caller sees its connection end, as it would with the server itself
    }
  }

  private watchIdle(seconds: number, stop: () => void): void {
    const check = (): void => {
      if (this.active > 0) {
        setTimeout(check, seconds * 1000);
        return;
      }
      const before = this.served;
      setTimeout(() => (this.served === before ? stop() : check()), IDLE_CHECK_MS);
    };
    setTimeout(check, seconds * 1000);
  }
}
