import { generateKeyPairSync } from 'node:crypto';
import type { Socket } from 'node:net';
import type { Duplex } from 'node:stream';
import ssh2, { type Algorithms, type AuthContext, type Connection, type Session } from 'ssh2';
import { messageOf } from '@incus/base/fault.js';
import { acceptRepeatedServiceRequests, answerCloseOfUnusedSession, restoreClassName } from './ssh2-corrections.js';

const AUTH_FAILURES_MAX = 6;

/** ssh2 offers the group exchange by default, but its server cannot perform it. */
const ALGORITHMS: Algorithms = { compress: ['none'], kex: { append: [], prepend: [], remove: ['diffie-hellman-group-exchange-sha256'] } };

// No keepalive: a client that is suspended for a minute must not lose its connection.
ssh2.Server.KEEPALIVE_CLIENT_INTERVAL = 0;

export interface SshServerOptions {
  /** From {@link generateHostKey}. */
  readonly hostKey: string;
  /** Undefined disables authentication. */
  readonly login: { readonly user: string; readonly password: string } | undefined;
  /** Opens the SFTP connection to the instance or volume, once for each session. */
  readonly connect: () => Promise<Duplex>;
  readonly onProblem: (message: string) => void;
}

/** @returns An ECDSA P-384 private key as PEM. */
export const generateHostKey = (): string =>
  generateKeyPairSync('ec', { namedCurve: 'secp384r1' }).privateKey.export({ type: 'sec1', format: 'pem' }).toString();

/** Serves one SSH client until its socket closes. It offers only the `sftp` subsystem: no shell, no commands, no forwarding. */
export function serveSshClient(socket: Socket, options: SshServerOptions): void {
  let isSsh = false;
  // Each socket has its own server, because ssh2 does not report which socket a connection belongs to.
  const server = new ssh2.Server({ hostKeys: [options.hostKey], ident: 'incus', algorithms: ALGORITHMS }, (client) => {
    isSsh = true;
    serveConnection(client, socket, options);
  });
  // After a protocol error ssh2 closes only its own half, and would keep reading.
  socket.once('finish', () => socket.destroy());
  socket.once('close', () => {
    // ssh2 does not report errors in the version line.
    if (!isSsh && socket.bytesRead > 0) options.onProblem('ssh: overflow reading version string');
  });
  server.injectSocket(socket);
}

function serveConnection(client: Connection, socket: Socket, { login, connect, onProblem }: SshServerOptions): void {
  client.on('error', (error: NodeJS.ErrnoException) => {
    // Many clients close the connection without a disconnect message.
    if (error.code !== 'ECONNRESET') onProblem(error.message);
  });

  acceptRepeatedServiceRequests(client);
  let failures = 0;
  client.on('authentication', (attempt) => {
    if (isAuthorized(attempt, login)) return attempt.accept();
    if (++failures <= AUTH_FAILURES_MAX) return attempt.reject(['password']);
    // This attempt stays unanswered, so ssh2 never passes on the attempts that the client has already sent after it.
    onProblem(`Password rejected for "${attempt.username}"`);
    client.end();
  });

  const refuseForwarding = (_accept: unknown, reject: () => void): void => {
    reject();
    onProblem('unknown channel type');
  };
  client.on('tcpip', refuseForwarding).on('openssh.streamlocal', refuseForwarding);

  const backends = new Set<Duplex>();
  socket.once('close', () => {
    for (const backend of backends) backend.destroy();
  });
  // Connect before accepting the session: OpenSSH sends SFTP data right after its subsystem request, without waiting for the reply.
  client.on('session', (accept, reject) => {
    connect().then(
      (backend) => {
        if (socket.destroyed) return void backend.destroy();
        backends.add(backend);
        backend.once('close', () => backends.delete(backend));
        const session = accept();
        restoreClassName(session);
        answerCloseOfUnusedSession(client, session);
        relaySftp(session, backend);
      },
      (error: unknown) => {
        reject();
        onProblem(messageOf(error));
      },
    );
  });
}

const isAuthorized = (attempt: AuthContext, login: SshServerOptions['login']): boolean =>
  login === undefined || (attempt.method === 'password' && attempt.username === login.user && attempt.password === login.password);

/** Listens for `subsystem` instead of `sftp`, so that ssh2 passes the bytes on without parsing them. */
function relaySftp(session: Session, backend: Duplex): void {
  backend.on('error', () => backend.destroy());
  session.once('close', () => backend.destroy());
  session.on('subsystem', (accept, reject, { name }) => {
    // ssh2 passes no `reject` if the client wants no reply, and `accept` returns no channel for a second request.
    if (name !== 'sftp' || backend.destroyed) return (reject as typeof reject | undefined)?.();
    const channel = accept() as Duplex | undefined;
    if (channel === undefined) return;
    channel.on('error', () => backend.destroy());
    backend.once('close', () => channel.end());
    channel.pipe(backend).pipe(channel);
  });
}
