import { spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, readdirSync, rmSync } from 'node:fs';
import { connect, createServer, type Server, type Socket } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, test } from '@jest/globals';
import { testIf } from '../../../../../test/fixtures/skip.js';
import { credentialsOfPeer } from '../sockets/peer-credentials.js';
import { peerProcess, pidNamespaceOf } from './pid-namespaces.js';

let folder: string;
let server: Server;
beforeEach(async () => {
  folder = mkdtempSync(join(tmpdir(), 'peer-process-'));
  server = createServer({ allowHalfOpen: true }).listen(join(folder, 'socket'));
  await once(server, 'listening');
});
afterEach(async () => {
  await new Promise((resolve) => server.close(resolve));
  rmSync(folder, { recursive: true });
});

const accepted = async (): Promise<Socket> => ((await once(server, 'connection')) as [Socket])[0];
const openDescriptors = (): number => readdirSync('/proc/self/fd').length;

test('a process beside us is in no namespace that we could take for a container', async () => {
  const connection = accepted();
  const client = connect(join(folder, 'socket'));
  const socket = await connection;
  const before = openDescriptors();
  expect(peerProcess(socket)).toEqual({ uid: process.getuid?.(), pidNamespaces: [] });
  expect(openDescriptors()).toBe(before);
  client.destroy();
  socket.destroy();
});

const canUnshare = spawnSync('unshare', ['--pid', '--fork', 'true']).status === 0;

testIf(canUnshare, 'needs root')('namespaces are told from the inside out, and of who has ended nothing', async () => {
  const script = `require('net').connect(${JSON.stringify(join(folder, 'socket'))}).on('data', () => process.exit())`;
  const connection = accepted();
  const outer = ['--pid', '--fork', '--kill-child', 'unshare', '--pid', '--fork', '--kill-child', process.execPath, '-e', script];
  const child = spawn('unshare', outer, { stdio: 'ignore' });
  const socket = await connection;
  const found = peerProcess(socket)?.pidNamespaces ?? [];
  expect(found).toHaveLength(2);
  expect(new Set([...found, pidNamespaceOf('self')]).size).toBe(3);
  const ended = once(child, 'exit');
  socket.write('go');
  await ended;
  // Our end is still open: only the process is gone.
  expect(credentialsOfPeer(socket)).toBeDefined();
  expect(peerProcess(socket)).toBeUndefined();
  socket.destroy();
});
