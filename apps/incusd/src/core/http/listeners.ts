import { createServer, type RequestListener, type Server, type ServerOptions } from 'node:http';
import { createServer as createTlsServer, type Server as TlsServer } from 'node:https';
import { connect, type Server as SocketServer, type Socket } from 'node:net';
import type { Duplex } from 'node:stream';
import type { IncomingMessage } from 'node:http';
import { Fault } from '@incus/base/fault.js';
import { parseHostPort } from '@incus/base/host-port.js';
import { coded } from '@incus/base/standard-refusal.js';
import { chmod, chown, readFile, rm } from '@incus/drivers/host/lanes/files.js';
import { type ServerCertificate, tlsOptionsOf } from '../member/certificate.js';
import { acceptProxies } from './proxy-protocol.js';
import { startTlsServer } from './start-tls.js';

export interface Handlers {
  readonly request: RequestListener;
  readonly upgrade: (request: IncomingMessage, socket: Duplex, head: Buffer) => void;
  /** Whether connections from an address begin with a header that says whose they are. */
  readonly isTrustedProxy?: (address: string) => boolean;
  /** Called for a new connection, before TLS begins. */
  readonly accepted?: (socket: Socket) => void;
  /** Called before any HTTP is read of a new connection. */
  readonly connection?: (socket: Socket) => void;
}

export interface Listener {
  /** Ends the listener and every connection that came through it. */
  readonly close: () => Promise<void>;
  /** Takes no new connections; those open finish by themselves. */
  readonly stopAccepting: () => void;
}

export interface TlsListener extends Listener {
  /** Shown to connections made from now on. */
  readonly renew: (certificate: ServerCertificate) => void;
  /** Of the listening socket. */
  readonly fd: number;
}

/** Idle client connections stay open this long; the stock client keeps one per command. */
const KEEP_ALIVE_MS = 65_000;
/** A client that vanished is noticed after so much silence and ten seconds more: its sessions end then. */
const PROBE_AFTER_MS = 15_000;

/** For the TLS handshake, and again for the line and headers of a request. */
const HEADERS_MS = 30_000;

/** Of a request's line and headers together, as in Go: long filters and many cookies of a browser fit. Above it the answer is 431. */
const HEADER_BYTES_MAX = 1024 * 1024;

/**
 * Listens on a unix socket. A socket file left by a daemon that was killed is replaced; one that answers is not. One that systemd
 * made stays as it is, and goes on taking connections for the next daemon.
 * @throws Fault `conflict` when another daemon answers there.
 */
export async function listenUnix(
  path: string,
  group: string | undefined,
  handlers: Handlers,
  {
    mode = 0o660,
    http = {},
    certificate,
    handed,
  }: {
    readonly mode?: number;
    /** Descriptor of a socket that listens at `path` already. */
    readonly handed?: number | undefined;
    readonly http?: ServerOptions;
    /** Shown to clients that begin with STARTTLS; without it they are not understood. */
    readonly certificate?: ServerCertificate;
  } = {},
): Promise<Listener> {
  if (handed === undefined) {
    await refuseSecondDaemon(path);
    await rm(path, { force: true });
  }
  const server = createServer(
    { keepAliveTimeout: KEEP_ALIVE_MS, requestTimeout: 0, maxHeaderSize: HEADER_BYTES_MAX, ...http },
    handlers.request,
  );
  const listener = track(server, handlers);
  const encrypted = certificate === undefined ? undefined : new EncryptedTwin(certificate, handlers);
  const front = encrypted === undefined ? server : startTlsServer(server, () => encrypted.server);
  if (handlers.accepted !== undefined) front.on('connection', handlers.accepted);
  if (handed === undefined) {
    await listen(front, { path });
    await chmod(path, mode);
    if (group !== undefined) await chown(path, 0, await groupId(group));
  } else {
    await listen(front, { fd: handed });
  }
  return {
    stopAccepting: () => void front.close(),
    close: async () => {
      front.close();
      await Promise.all([listener.close(), encrypted?.close()]);
      if (handed === undefined) await rm(path, { force: true });
    },
  };
}

/** Before anything is opened: two daemons on one state would undo each other's work. @throws Fault `conflict` */
export async function refuseSecondDaemon(socket: string): Promise<void> {
  if (await answers(socket)) throw new Fault('conflict', `Another daemon is listening on ${socket}`);
}

/** Listens for TLS 1.3; client certificates are asked for and judged by fingerprint later. @param handed Listens there already. */
export async function listenTls(
  address: { readonly host: string; readonly port: number },
  certificate: ServerCertificate,
  handlers: Handlers,
  handed?: number,
): Promise<TlsListener> {
  const server = tlsServer(certificate, handlers);
  if (handlers.isTrustedProxy !== undefined) acceptProxies(server, handlers.isTrustedProxy);
  const listener = track(server, handlers);
  if (handlers.accepted !== undefined) server.on('connection', handlers.accepted);
  const where = address.host === '' ? { port: address.port } : { host: address.host, port: address.port };
  await listen(server, handed === undefined ? where : { fd: handed });
  const { fd } = (server as unknown as { readonly _handle: { readonly fd: number } })._handle;
  return { ...listener, fd, renew: (renewed) => server.setSecureContext(tlsOptionsOf(renewed)) };
}

const tlsServer = (certificate: ServerCertificate, handlers: Handlers): TlsServer =>
  createTlsServer(
    {
      ...tlsOptionsOf(certificate),
      requestCert: true,
      rejectUnauthorized: false,
      keepAliveTimeout: KEEP_ALIVE_MS,
      requestTimeout: 0,
      handshakeTimeout: HEADERS_MS,
      headersTimeout: HEADERS_MS,
      connectionsCheckingInterval: HEADERS_MS / 6,
      maxHeaderSize: HEADER_BYTES_MAX,
      keepAlive: true,
      keepAliveInitialDelay: PROBE_AFTER_MS,
    },
    handlers.request,
  );

/** For the TLS connections of a unix socket: made with the first one, and anew when the certificate is another one. */
class EncryptedTwin {
  private current: { readonly fingerprint: string; readonly server: TlsServer; readonly listener: Listener } | undefined;

  constructor(
    private readonly certificate: ServerCertificate,
    private readonly handlers: Handlers,
  ) {}

  get server(): TlsServer {
    const { fingerprint } = this.certificate;
    if (this.current?.fingerprint !== fingerprint) {
      const server = tlsServer(this.certificate, this.handlers);
      this.current = { fingerprint, server, listener: track(server, this.handlers) };
    }
    return this.current.server;
  }

  async close(): Promise<void> {
    await this.current?.listener.close();
  }
}

type Where = { readonly path: string } | { readonly fd: number } | { readonly host?: string; readonly port: number };

function listen(server: SocketServer, where: Where): Promise<void> {
  const place = 'path' in where ? where.path : 'fd' in where ? `descriptor ${where.fd}` : `${where.host ?? '*'}:${where.port}`;
  return new Promise((resolve, reject) => {
    // It stays for failed accepts, which would otherwise stop the daemon.
    server.on('error', (cause) => reject(new Fault('invalid', `Cannot listen on ${place}: ${cause.message}`, {}, { cause })));
    server.listen(where, () => resolve());
  });
}

/** Upgraded connections are no longer the HTTP server's: closing must end them as well. */
function track(server: Server, handlers: Handlers): Listener {
  const sockets = new Set<Socket>();
  const remember = (socket: Socket): void => {
    sockets.add(socket);
    socket.once('close', () => sockets.delete(socket));
  };
  const isTls = 'setSecureContext' in server;
  // A connection whose handshake ends after the close would hold the server open for as long as it is used.
  if (isTls) server.on('connection', remember);
  server.on(isTls ? 'secureConnection' : 'connection', (socket: Socket) => {
    remember(socket);
    handlers.connection?.(socket);
  });
  server.on('upgrade', handlers.upgrade);
  return {
    stopAccepting: () => void server.close(),
    close: () =>
      new Promise((resolve) => {
        server.close(() => resolve());
        for (const socket of sockets) socket.destroy();
      }),
  };
}

function answers(path: string): Promise<boolean> {
  return new Promise((resolve) => {
    const probe = connect(path);
    probe.once('connect', () => {
      probe.destroy();
      resolve(true);
    });
    probe.once('error', () => resolve(false));
  });
}

async function groupId(name: string): Promise<number> {
  const line = (await readFile('/etc/group', 'utf8')).split('\n').find((entry) => entry.startsWith(`${name}:`));
  const id = Number(line?.split(':')[2]);
  if (line === undefined || !Number.isInteger(id)) throw new Fault('invalid', `Group "${name}" does not exist`, coded('missing group'));
  return id;
}

/** `HOST:PORT`, `[V6]:PORT`, `:PORT`, `HOST` or `PORT`-less forms, with the contract's default port. */
export function parseListenAddress(text: string, defaultPort: number): { readonly host: string; readonly port: number } {
  const { host, port } = parseHostPort(text, defaultPort);
  return { host: host === '*' ? '' : host, port };
}
