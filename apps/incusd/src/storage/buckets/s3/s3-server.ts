import { createServer, type Server } from 'node:https';
import type { Socket } from 'node:net';
import { parseIp } from '@incus/api/values/address.js';
import type { S3Requests } from './s3-requests.js';

/** Connections use descriptors and memory before anyone has authenticated. */
const CONNECTIONS_MAX = 2048;
const CONNECTIONS_OF_HOST_MAX = 512;
const LIMITS = { handshakeTimeout: 10_000, headersTimeout: 20_000, requestTimeout: 0, keepAliveTimeout: 30_000, maxHeaderSize: 16_384 };
const SILENCE_MS = 120_000;

/** Whom a connection counts against. One host can use every address of an IPv6 /64. */
export function hostOf(address: string): string {
  return parseIp(address.replace(/%.*/, ''))?.bytes.slice(0, 8).join() ?? address;
}

/** The caller gives it a certificate and a socket. */
export function s3Server(requests: S3Requests): Server {
  const server = createServer(LIMITS);
  const countOfHost = new Map<string, number>();
  server.prependListener('connection', (socket: Socket) => {
    const host = hostOf(socket.remoteAddress ?? '');
    const count = (change: number): number => {
      const now = (countOfHost.get(host) ?? 0) + change;
      if (now === 0) countOfHost.delete(host);
      else countOfHost.set(host, now);
      return now;
    };
    socket.once('close', () => count(-1));
    // TLS takes over the socket in this same event, and needs it open.
    if (count(1) > CONNECTIONS_OF_HOST_MAX) setImmediate(() => socket.destroy());
  });
  server.on('request', (message, response) => void requests.serve(message, response, false));
  server.on('checkContinue', (message, response) => void requests.serve(message, response, true));
  server.maxConnections = CONNECTIONS_MAX;
  return server.setTimeout(SILENCE_MS);
}
