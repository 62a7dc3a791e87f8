import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { type AddressInfo, createServer, type Server, type Socket } from 'node:net';
import { constants, tmpdir } from 'node:os';
import type { Duplex } from 'node:stream';
import { pipeline } from 'node:stream/promises';
import { messageOf } from '@incus/base/fault.js';
import { joinHostPort, parseHostPort } from '@incus/base/host-port.js';
import type { IncusClient } from '@incus/client/incus-client.js';
import { quoted } from '../../output/go-text.js';
import { printErrorLine, printLine } from '../../output/stdio.js';

/** Passes one local NBD client on to the server. */
export async function serveOneClient(address: string, client: IncusClient, url: string): Promise<void> {
  const server = await listen(address);
  const [socket] = (await once(server, 'connection')) as [Socket];
  server.close();
  await forward(socket, connect(client, url));
}

/** Runs until it is killed. Clients that are connected at the same time share one session. */
export async function serveClients(address: string, client: IncusClient, url: string): Promise<void> {
  const server = await listen(address);
  let remotes: Duplex[] = [];
  let previous: Promise<unknown> = Promise.resolve();
  const join = async (): Promise<Duplex> => {
    remotes = remotes.filter((remote) => remote.writable);
    const remote = await connect(client, remotes.length === 0 ? url : `${url}?reuse=1`);
    remotes.push(remote);
    return remote;
  };
  server.on('connection', (socket) => {
    // One after the other: a session must exist before it is joined.
    const connecting = previous.then(join, join);
    previous = connecting;
    forward(socket, connecting).catch((error: unknown) => printErrorLine(messageOf(error)));
  });
  await once(server, 'close');
}

/** NBD has no authentication, so the default is a socket that only this user can reach. Windows has no such sockets. */
function defaultAddress(): string {
  if (process.platform === 'win32') return '127.0.0.1:0';
  const folder = mkdtempSync(`${tmpdir()}/incus-nbd-`);
  process.once('exit', () => rmSync(folder, { recursive: true, force: true }));
  return `${folder}/socket`;
}

/** @param given Host and port, or the path of a Unix socket. */
async function listen(given: string): Promise<Server> {
  const address = given || defaultAddress();
  const { host, port } = parseHostPort(address);
  const server = createServer({ noDelay: true });
  try {
    await once(server.listen(address.includes('/') ? { path: address } : { port, ...(host === '' ? {} : { host }) }), 'listening');
  } catch (error) {
    throw new Error(`Failed to listen for connection: ${messageOf(error)}`, { cause: error });
  }
  for (const signal of ['SIGINT', 'SIGTERM'] as const)
    process.once(signal, () => {
      server.close(); // removes the socket
      process.exit(128 + constants.signals[signal]);
    });
  const bound = server.address() as AddressInfo | string;
  printLine(`NBD listening on ${typeof bound === 'string' ? bound : joinHostPort(bound.address, bound.port)}`);
  return server;
}

async function connect(client: IncusClient, url: string): Promise<Duplex> {
  const { socket, head } = await client.upgrade(url, 'nbd').catch((error: unknown) => {
    throw new Error(`NBD connection failed: ${messageOf(error)}`, { cause: error });
  });
  if (head.length > 0) socket.unshift(head);
  return socket;
}

async function forward(local: Socket, connecting: Promise<Duplex>): Promise<void> {
  const peer = quoted(local.remoteAddress === undefined ? '@' : joinHostPort(local.remoteAddress, local.remotePort ?? 0));
  local.on('error', () => local.destroy());
  printLine(`NBD client connected ${peer}`);
  try {
    const remote = await connecting;
    // Only the NBD client knows whether a reset cut its work short, and it reports that itself.
    await Promise.race([pipeline(local, remote), pipeline(remote, local)]).catch(() => undefined);
    remote.destroy();
  } finally {
    local.destroy();
    printLine(`NBD client disconnected ${peer}`);
  }
}
