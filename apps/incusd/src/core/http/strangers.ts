import type { IncomingMessage, ServerResponse } from 'node:http';
import type { Socket } from 'node:net';
import { parseIp } from '@incus/api/values/address.js';
import { clock } from '../clock.js';

export const STRANGER_LIMITS = {
  connections: 1_000,
  /** Of request lines and headers that have not ended, on all connections. */
  headerBytes: 32 * 1024 * 1024,
  checkMs: 250,
  /** For reading the answer to a request whose body is not wanted. */
  lingerMs: 2_000,
};

interface Connection {
  readonly host: string;
  /** The TCP socket. */
  readonly socket: Socket;
  /** Its `bytesRead` when the last request was answered. Undefined during a request. */
  idleBytes: number | undefined;
}

/** Whom a connection counts against. One host can use every address of an IPv6 /64. */
const hostOf = (address: string): string =>
  parseIp(address.replace(/%.*/, '').replace(/^::ffff:(?=\d+\.)/, ''))
    ?.bytes.slice(0, 8)
    .join() ?? address;

/** The same for a TCP socket and for the TLS socket on top of it. */
const keyOf = ({ remoteAddress, remotePort, localAddress, localPort }: Socket): string =>
  `${remoteAddress} ${remotePort} ${localAddress} ${localPort}`;

/**
 * The TCP connections whose client has not authenticated yet. Above a limit it closes those that cost most, and never refuses a new one:
 * a flood from some hosts must not lock out the others.
 */
export class Strangers {
  private readonly connections = new Map<string, Connection>();
  private readonly countOfHost = new Map<string, number>();
  private timer: NodeJS.Timeout | undefined;

  constructor(private readonly limits = STRANGER_LIMITS) {}

  /** Call it before TLS begins. */
  accept(socket: Socket): void {
    if (socket.remoteAddress === undefined) return;
    const [key, host] = [keyOf(socket), hostOf(socket.remoteAddress)];
    const connection = { host, socket, idleBytes: 0 };
    this.forget(key);
    this.connections.set(key, connection);
    this.countOfHost.set(host, (this.countOfHost.get(host) ?? 0) + 1);
    socket.once('close', () => this.connections.get(key) === connection && this.forget(key));
    this.timer ??= clock.every(this.limits.checkMs, () => this.limitHeaders());
    if (this.connections.size > this.limits.connections) this.closeOldestOfBusiestHost();
  }

  /** The client has shown a credential or a secret. */
  admit(socket: Socket): void {
    if (this.connections.size > 0) this.forget(keyOf(socket));
  }

  /** Call it for each request, before its client is known. */
  serve(request: IncomingMessage, response: ServerResponse): void {
    const key = this.connections.size === 0 ? '' : keyOf(request.socket);
    const connection = this.connections.get(key);
    if (connection === undefined) return;
    connection.idleBytes = undefined;
    response.once('finish', () => {
      connection.idleBytes = connection.socket.bytesRead;
      // Node would read the rest of the body for as long as the client sends it.
      if (!request.complete) clock.after(this.limits.lingerMs, () => !request.complete && this.close(key));
    });
  }

  private closeOldestOfBusiestHost(): void {
    const most = Math.max(...this.countOfHost.values());
    for (const [key, { host }] of this.connections) if (this.countOfHost.get(host) === most) return this.close(key);
  }

  private limitHeaders(): void {
    const sizes = [...this.connections].map(([key, { socket, idleBytes }]) => ({
      key,
      bytes: socket.bytesRead - (idleBytes ?? socket.bytesRead),
    }));
    let excess = sizes.reduce((sum, { bytes }) => sum + bytes, 0) - this.limits.headerBytes;
    for (const { key, bytes } of excess > 0 ? sizes.sort((a, b) => b.bytes - a.bytes) : []) {
      if (excess <= 0) break;
      this.close(key);
      excess -= bytes;
    }
  }

  private close(key: string): void {
    this.connections.get(key)?.socket.destroy();
    this.forget(key);
  }

  private forget(key: string): void {
    const { host } = this.connections.get(key) ?? {};
    if (host === undefined) return;
    this.connections.delete(key);
    const count = (this.countOfHost.get(host) ?? 0) - 1;
    if (count > 0) this.countOfHost.set(host, count);
    else this.countOfHost.delete(host);
    if (this.connections.size > 0) return;
    clearInterval(this.timer);
    this.timer = undefined;
  }
}
