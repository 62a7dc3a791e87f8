import { once } from 'node:events';
import { createServer, type Server } from 'node:https';
import type { Socket } from 'node:net';
import { Inject, Injectable } from '@nestjs/common';
import { parseIp } from '@incus/api/values/address.js';
import { invalid, messageOf } from '@incus/base/fault.js';
import { joinHostPort } from '@incus/base/host-port.js';
import { parseListenAddress } from '../../http/listeners.js';
import { Log } from '../../log.js';
import { ServerCertificate, tlsOptionsOf } from '../../member/certificate.js';
import { S3Requests } from './s3-requests.js';

export const BUCKETS_ADDRESS = 'core.storage_buckets_address';
const DEFAULT_PORT = 9000;

/** Connections use the daemon's descriptors and memory before anyone has authenticated. */
const CONNECTIONS_MAX = 2048;
const CONNECTIONS_OF_HOST_MAX = 512;
const LIMITS = { handshakeTimeout: 10_000, headersTimeout: 20_000, requestTimeout: 0, keepAliveTimeout: 30_000, maxHeaderSize: 16_384 };
const SILENCE_MS = 120_000;

/** Whom a connection counts against. One host can use every address of an IPv6 /64. */
export function hostOf(address: string): string {
  return parseIp(address.replace(/%.*/, ''))?.bytes.slice(0, 8).join() ?? address;
}

/** Serves S3 over TLS at `core.storage_buckets_address`, with the server's certificate. */
@Injectable()
export class S3Listener {
  private current: { readonly text: string; readonly server: Server } | undefined;
  private readonly sockets = new Set<Socket>();
  private readonly countOfHost = new Map<string, number>();

  constructor(
    @ServerCertificate private readonly certificate: ServerCertificate,
    @Inject(S3Requests) private readonly requests: S3Requests,
    @Log private readonly log: Log,
  ) {}

  /** Empty while it does not listen. */
  urlOf(bucket: string): string {
    if (this.current === undefined) return '';
    const { host, port } = parseListenAddress(this.current.text, DEFAULT_PORT);
    return `https://${joinHostPort(host || '::', port)}/${bucket}`;
  }

  /** Ends the connections to the former address. @param text Empty: nowhere. @throws Fault `invalid`; the former address then stays */
  async listenOn(text: string): Promise<void> {
    const before = this.current?.text ?? '';
    if (text === before) return;
    const former = [...this.sockets];
    // The new address may have the same port.
    this.current?.server.close();
    this.current = undefined;
    try {
      await this.open(text);
    } catch (error) {
      await this.open(before);
      throw invalid(`Cannot listen on ${text} for storage buckets: ${messageOf(error)}`);
    }
    for (const socket of former) socket.destroy();
  }

  private async open(text: string): Promise<void> {
    if (text === '') return;
    const server = createServer({ ...tlsOptionsOf(this.certificate), ...LIMITS });
    let shown = this.certificate.fingerprint;
    server.prependListener('connection', (socket: Socket) => {
      if (shown !== this.certificate.fingerprint) server.setSecureContext(tlsOptionsOf(this.certificate));
      shown = this.certificate.fingerprint;
      this.track(socket);
    });
    server.on('request', (message, response) => void this.requests.serve(message, response, false));
    server.on('checkContinue', (message, response) => void this.requests.serve(message, response, true));
    server.maxConnections = CONNECTIONS_MAX;
    server.setTimeout(SILENCE_MS);
    const { host, port } = parseListenAddress(text, DEFAULT_PORT);
    await once(server.listen(host === '' ? { port } : { host, port }), 'listening');
    server.on('error', (error) => this.log.error({ err: error }, 'the S3 listener could not accept a connection'));
    this.current = { text, server };
  }

  private track(socket: Socket): void {
    const host = hostOf(socket.remoteAddress ?? '');
    const count = (change: number): number => {
      const now = (this.countOfHost.get(host) ?? 0) + change;
      if (now === 0) this.countOfHost.delete(host);
      else this.countOfHost.set(host, now);
      return now;
    };
    this.sockets.add(socket);
    socket.once('close', () => {
      this.sockets.delete(socket);
      count(-1);
    });
    // TLS takes over the socket in this same event, and needs it open.
    if (count(1) > CONNECTIONS_OF_HOST_MAX) setImmediate(() => socket.destroy());
  }
}
