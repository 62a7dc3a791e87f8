/**
 * `incusd-resolver UID SOCKET-DIRECTORY`: answers the lookups of guests with an egress list, and dials the connections that HAProxy
 * passes on. It works from the state in its working directory, and needs no daemon. The line "ready" says that it listens.
 */
import { once } from 'node:events';
import { chmodSync, chownSync, rmSync } from 'node:fs';
import { createServer, type Socket } from 'node:net';
import { createInterface } from 'node:readline';
import { messageOf } from '@incus/base/fault.js';
import { RESOLVER_FILES } from '../gateway-state.js';
import { complain } from './complain.js';
import { Resolver } from './resolver.js';

const BACKLOG = 4_096;

/** A relative path, because the address of a socket is short. */
async function listen(path: string, owner: number, accept: (socket: Socket) => void): Promise<void> {
  rmSync(path, { force: true });
  const server = createServer({ allowHalfOpen: true }, accept).listen({ path, backlog: BACKLOG });
  await once(server, 'listening');
  server.on('error', (error) => complain('could not accept a connection', error));
  chmodSync(path, 0o600);
  chownSync(path, owner, 0);
}

/** A state that cannot be loaded must not leave the former one in effect. */
function exit(error: unknown): never {
  process.stderr.write(`${messageOf(error)}\n`);
  process.exit(1);
}

function obey(resolver: Resolver, socket: Socket): void {
  const lost = (error: Error): void => complain('lost the connection to the daemon', error);
  // The reader of lines repeats the socket's errors, but only until the input ends.
  const lines = createInterface({ input: socket.on('error', lost) }).on('error', lost);
  lines.once('line', (line) => void resolver.answer(line).then((reply) => socket.end(JSON.stringify(reply)), exit));
}

async function main(user: number, socketDirectory: string): Promise<void> {
  const { setgroups, setgid, setuid } = process;
  if (!setgroups || !setgid || !setuid || !(user > 0)) throw new Error('Usage: incusd-resolver UID SOCKET-DIRECTORY');
  const home = process.cwd();
  const resolver = new Resolver();
  process.chdir(socketDirectory);
  await listen(RESOLVER_FILES.streams, user, (socket) => resolver.accept(socket, 'stream'));
  await listen(RESOLVER_FILES.requests, user, (socket) => resolver.accept(socket, 'request'));
  process.chdir(home);
  await listen(RESOLVER_FILES.control, 0, (socket) => obey(resolver, socket));
  setgroups([]);
  setgid(user);
  setuid(user);
  await resolver.start();
  process.stdout.write('ready\n');
}

main(Number(process.argv[2]), process.argv[3] ?? '').catch(exit);
