import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { connect, createServer, type Server, Socket } from 'node:net';
import { tmpdir, userInfo } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, test } from '@jest/globals';
import { userOfPeer } from './peer-credentials.js';

let folder: string;
let server: Server;
beforeEach(async () => {
  folder = mkdtempSync(join(tmpdir(), 'peer-'));
  server = createServer().listen(join(folder, 'socket'));
  await once(server, 'listening');
});
afterEach(async () => {
  await new Promise((resolve) => server.close(resolve));
  rmSync(folder, { recursive: true });
});

test('the kernel names whoever connected, for as long as the connection lasts', async () => {
  const accepted = once(server, 'connection');
  const client = connect(join(folder, 'socket'));
  const [socket] = (await accepted) as [Socket];
  expect(userOfPeer(socket)).toBe(userInfo().username);
  const closed = once(socket, 'close');
  client.destroy();
  socket.destroy();
  await closed;
  expect(userOfPeer(socket)).toBe('');
});

test('what never was a connection has no user', () => {
  expect(userOfPeer(new Socket())).toBe('');
});
