import { createServer, type Socket } from 'node:net';
import { join } from 'node:path';
import type { Duplex } from 'node:stream';
import { createServer as createTlsServer, type Server, type TLSSocket } from 'node:tls';
import { Fault } from '@incus/base/fault.js';
import { chmod, mkdir, rm } from '../../../host/lanes/files.js';
import type { AgentIdentity } from './agent-identity.js';

/** The line with an instance's key comes from our own vsock process, at once. */
const LINE_BYTES_MAX = 300;
/** For that line and the handshake, which costs a guest under emulation up to a second. */
const HELLO_MS = 10_000;

interface Admission {
  /** @returns Undefined for a key that no running instance has. */
  readonly identityOf: (key: string) => Promise<AgentIdentity | undefined>;
  readonly serve: (key: string, connection: TLSSocket) => void;
}

/**
 * Accepts the connections of agents at the socket `sock` in a directory. The first line names the instance, and the TLS handshake after it
 * proves that the peer is that instance's agent.
 * @returns A function that closes all of them. @throws Fault `internal` if it cannot listen
 */
export async function takeGuests(folder: string, admission: Admission): Promise<() => Promise<void>> {
  const path = join(folder, 'sock');
  const open = new Set<Duplex>();
  await mkdir(folder, { recursive: true, mode: 0o711 });
  await rm(path, { force: true });
  const server = createServer((socket) => {
    open.add(socket);
    socket.once('close', () => open.delete(socket));
    socket.on('error', () => socket.destroy());
    socket.setTimeout(HELLO_MS, () => socket.destroy());
    // Any guest can connect and send anything: a failed handshake only ends its connection.
    void admit(socket, admission).catch(() => socket.destroy());
  });
  await new Promise<void>((resolve, reject) => {
    server.once('error', (cause) => reject(new Fault('internal', `Cannot listen on ${path}: ${cause.message}`, {}, { cause })));
    server.listen(path, resolve);
  });
  // The vsock process is unprivileged.
  await chmod(path, 0o666);
  return () =>
    new Promise((resolve) => {
      server.close(() => resolve());
      for (const socket of open) socket.destroy();
    });
}

async function admit(socket: Socket, { identityOf, serve }: Admission): Promise<void> {
  const key = await firstLine(socket);
  const identity = await identityOf(key);
  if (identity === undefined) return void socket.destroy();
  tlsFor(identity, (connection) => {
    socket.setTimeout(0);
    serve(key, connection);
  }).emit('connection', socket);
}

/** Never listens itself: it is given one connection. */
function tlsFor({ agent, host }: AgentIdentity, secured: (connection: TLSSocket) => void): Server {
  const options = { cert: host.certificate, key: host.key, ca: agent.certificate, requestCert: true, minVersion: 'TLSv1.3' } as const;
  const server = createTlsServer(options, secured);
  server.on('tlsClientError', (_error, connection) => connection.destroy());
  return server;
}

/** Reads one line, and leaves the rest in the stream. */
async function firstLine(socket: Socket): Promise<string> {
  let line = Buffer.alloc(0);
  for (;;) {
    const chunk = socket.read() as Buffer | null;
    if (chunk === null) {
      if (socket.destroyed || socket.readableEnded) throw new Error('the connection ended');
      await new Promise((resolve) => {
        socket.once('readable', resolve);
        socket.once('close', resolve);
      });
      continue;
    }
    line = Buffer.concat([line, chunk]);
    const end = line.indexOf('\n');
    if (end < 0 && line.length <= LINE_BYTES_MAX) continue;
    if (end < 0) throw new Error('no instance is named');
    if (end + 1 < line.length) socket.unshift(line.subarray(end + 1));
    return line.toString('utf8', 0, end);
  }
}
