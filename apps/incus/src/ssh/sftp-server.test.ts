import { afterEach, expect, test } from '@jest/globals';
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { type AddressInfo, connect, createServer, type Socket } from 'node:net';
import { Duplex, PassThrough } from 'node:stream';
import { buffer } from 'node:stream/consumers';
import { promisify } from 'node:util';
import ssh2, { type Client, type ConnectConfig } from 'ssh2';
import { generateHostKey, serveSshClient, type SshServerOptions } from './sftp-server.js';

const LOGIN = { user: 'me', password: 'secret' };
const hostKey = generateHostKey();

const sockets: Socket[] = [];
afterEach(() => {
  for (const socket of sockets.splice(0)) socket.destroy();
});

interface Served {
  /** The client's end. */
  readonly socket: Socket;
  /** Resolves when the server's end has closed. */
  readonly closed: Promise<unknown>;
  readonly problems: string[];
  /** One for each session. Each echoes what it receives. */
  readonly backends: Duplex[];
}

async function serve(options: Partial<SshServerOptions> = {}): Promise<Served> {
  const server = createServer().listen(0, '127.0.0.1');
  await once(server, 'listening');
  const socket = connect((server.address() as AddressInfo).port, '127.0.0.1').on('error', () => undefined);
  const [[accepted]] = (await Promise.all([once(server, 'connection'), once(socket, 'connect')])) as [[Socket], unknown];
  server.close();
  sockets.push(socket, accepted);
  const problems: string[] = [];
  const backends: Duplex[] = [];
  const echo = async (): Promise<Duplex> => {
    const backend = new PassThrough();
    backends.push(backend);
    return backend;
  };
  serveSshClient(accepted, { hostKey, login: undefined, connect: echo, onProblem: (message) => problems.push(message), ...options });
  return { socket, closed: closeOf(accepted), problems, backends };
}

const closeOf = (stream: Duplex): Promise<unknown> => new Promise((resolve) => stream.once('close', resolve));

function logIn(sock: Duplex, config: ConnectConfig = {}, client = new ssh2.Client()): Promise<Client> {
  return new Promise((resolve, reject) => {
    client.on('ready', () => resolve(client)).on('error', reject);
    client.on('close', () => reject(new Error('the connection ended')));
    client.connect({ sock, username: 'anybody', readyTimeout: 0, ...config });
  });
}

const subsystem = (client: Client, name = 'sftp'): Promise<Duplex> => promisify(client.subsys.bind(client))(name);

const passwords = (username: string, ...tries: string[]): ConnectConfig => ({
  authHandler: tries.map((password) => ({ type: 'password', username, password })),
});

/** A link to the server that changes or splits each chunk from the client. */
function linkTo(socket: Socket, change: (chunk: Buffer) => Buffer[]): Duplex {
  const link = new Duplex({
    read: () => undefined,
    write(chunk: Buffer, _encoding, done): void {
      for (const piece of change(Buffer.from(chunk))) socket.write(piece);
      done();
    },
  });
  socket.on('data', (chunk: Buffer) => link.push(chunk)).on('close', () => link.destroy());
  return link;
}

test('without a login, sftp relays more data than a window holds, also across a key exchange', async () => {
  const { socket, problems } = await serve();
  const client = await logIn(socket);
  const channel = await subsystem(client);
  const data = randomBytes(5 * 1024 * 1024);
  const echoed = buffer(channel);
  await new Promise((resolve) => channel.write(data.subarray(0, 3 * 1024 * 1024), resolve));
  // The client of ssh2 has no public method for this.
  (client as Client & { _protocol: { rekey(): void } })._protocol.rekey();
  await once(client, 'handshake');
  channel.end(data.subarray(3 * 1024 * 1024));
  expect((await echoed).equals(data)).toBe(true);
  expect(problems).toEqual([]);
});

test('a client with few algorithms connects, also if its packets arrive in pieces', async () => {
  const { socket } = await serve();
  socket.setNoDelay();
  const link = linkTo(socket, (chunk) =>
    Array.from({ length: Math.ceil(chunk.length / 7) }, (_, at) => chunk.subarray(7 * at, 7 * at + 7)),
  );
  const client = await logIn(link, {
    algorithms: { kex: ['ecdh-sha2-nistp256'], serverHostKey: ['ecdsa-sha2-nistp384'], cipher: ['aes256-ctr'], hmac: ['hmac-sha2-256'] },
  });
  expect(String(await buffer((await subsystem(client)).end('words')))).toBe('words');
});

test('shells, commands and other subsystems are refused', async () => {
  const client = await logIn((await serve()).socket);
  await expect(new Promise((resolve) => client.shell(false, resolve))).resolves.toMatchObject({ message: 'Unable to open shell' });
  await expect(new Promise((resolve) => client.exec('true', resolve))).resolves.toMatchObject({ message: 'Unable to exec' });
  await expect(subsystem(client, 'other')).rejects.toThrow('Unable to start subsystem');
});

/** The client of ssh2 has no public methods for the messages of other clients. */
interface Protocol {
  readonly _handlers: Record<string, (...args: unknown[]) => void>;
  service(name: string): void;
  channelClose(id: number): void;
}
const protocolOf = (client: Client): Protocol => (client as Client & { _protocol: Protocol })._protocol;

test('a client that prefers the group exchange gets a key exchange that works', async () => {
  const client = await logIn((await serve()).socket, {
    algorithms: { kex: ['diffie-hellman-group-exchange-sha256', 'ecdh-sha2-nistp256'] },
  });
  expect(String(await buffer((await subsystem(client)).end('words')))).toBe('words');
});

test('a client may request the authentication service before each attempt, as Paramiko does', async () => {
  const client = new ssh2.Client();
  const tries = ['wrong', LOGIN.password];
  const authHandler: ConnectConfig['authHandler'] = (_methods, _isPartial, next) => {
    const attempt = { type: 'password', username: LOGIN.user, password: tries.shift()! } as const;
    protocolOf(client)._handlers['SERVICE_ACCEPT'] = () => next(attempt);
    protocolOf(client).service('ssh-userauth');
  };
  await logIn((await serve({ login: LOGIN })).socket, { authHandler }, client);
  expect(tries).toEqual([]);
});

test('closing a session whose command was refused gets a reply', async () => {
  const { socket, backends } = await serve();
  const client = await logIn(socket);
  await new Promise((resolve) => client.exec('true', resolve));
  const replied = new Promise((resolve) => (protocolOf(client)._handlers['CHANNEL_CLOSE'] = resolve));
  protocolOf(client).channelClose(0);
  await replied;
  expect(backends.map(({ destroyed }) => destroyed)).toEqual([true]);
});

test('a backend closes with its session or connection, and a session closes with its backend', async () => {
  const { socket, backends } = await serve();
  const client = await logIn(socket);
  const channels = [await subsystem(client), await subsystem(client), await subsystem(client)];
  const closings = backends.map(closeOf);
  channels[0]!.destroy();
  await closings[0];
  backends[1]!.destroy(new Error('Instance stopped'));
  expect(await buffer(channels[1]!)).toHaveLength(0);
  expect(backends.map(({ destroyed }) => destroyed)).toEqual([true, true, false]);
  socket.destroy();
  await closings[2];
});

test('the user name and the password must both be right', async () => {
  const attempt = async (config: ConnectConfig): Promise<Client> => logIn((await serve({ login: LOGIN })).socket, config);
  let offered: unknown;
  const withoutPassword = attempt({
    authHandler: (methods, _isPartial, next) => {
      offered = methods;
      next(methods === null ? 'none' : (false as never));
    },
  });
  await expect(withoutPassword).rejects.toThrow('authentication methods failed');
  expect(offered).toEqual(['password']);
  await expect(attempt(passwords('me', 'wrong'))).rejects.toThrow('authentication methods failed');
  await expect(attempt(passwords('you', 'secret'))).rejects.toThrow('authentication methods failed');
  await expect(attempt(passwords('me', 'wrong', 'secret'))).resolves.toBeDefined();
});

test('the seventh wrong password ends the connection', async () => {
  const guesses = (count: number): string[] => Array.from({ length: count }, (_, at) => `guess ${at}`);
  await logIn((await serve({ login: LOGIN })).socket, passwords('me', ...guesses(6), 'secret'));
  const { socket, problems } = await serve({ login: LOGIN });
  await expect(logIn(socket, passwords('me', ...guesses(7), 'secret'))).rejects.toThrow('the connection ended');
  expect(problems).toEqual(['Password rejected for "me"']);
});

test('no session opens before the login', async () => {
  const { socket, backends } = await serve({ login: LOGIN });
  const client = new ssh2.Client();
  const opened = new Promise((resolve) => {
    logIn(socket, { authHandler: () => resolve(subsystem(client)) }, client).catch(() => undefined);
  });
  await expect(opened).rejects.toThrow(/Channel open failure|No response from server/);
  expect(backends).toEqual([]);
});

test('forwarding is refused, and so is a session whose instance is gone', async () => {
  const { socket, problems } = await serve({ connect: () => Promise.reject(new Error('Instance is gone')) });
  const client = await logIn(socket);
  const forward = promisify(client.forwardOut.bind(client));
  await expect(forward('127.0.0.1', socket.localPort!, '127.0.0.1', socket.remotePort!)).rejects.toThrow('Channel open failure');
  await expect(subsystem(client)).rejects.toThrow('Channel open failure');
  expect(problems).toEqual(['unknown channel type', 'Instance is gone']);
});

test('a corrupted packet ends the connection', async () => {
  const { socket, closed, problems, backends } = await serve();
  let isCorrupting = false;
  const link = linkTo(socket, (chunk) => {
    if (isCorrupting && chunk.length > 20) chunk[20]! ^= 1;
    return [chunk];
  });
  const client = await logIn(link, { algorithms: { cipher: ['aes256-ctr'], hmac: ['hmac-sha2-256'] } });
  isCorrupting = true;
  await expect(subsystem(client)).rejects.toThrow();
  await closed;
  expect([problems, backends]).toEqual([['Invalid MAC'], []]);
});

test('a client of another protocol is disconnected and reported', async () => {
  const { socket, closed, problems } = await serve();
  socket.write('GET / HTTP/1.1\r\n\r\n');
  await closed;
  expect(problems).toEqual(['ssh: overflow reading version string']);
});
