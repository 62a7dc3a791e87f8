import { once } from 'node:events';
import { stat } from 'node:fs/promises';
import { type AddressInfo, createServer } from 'node:net';
import { text } from 'node:stream/consumers';
import { afterAll, expect } from '@jest/globals';
import { testIf } from '../../../../../test/fixtures/skip.js';
import { signConnection, signedConnection } from './signed-connection.js';

const host = '127.0.0.1';
const server = createServer((socket) => socket.end('hello'));
await once(server.listen(0, host).unref(), 'listening');
afterAll(() => void server.close());

function canSign(): boolean {
  try {
    signConnection(server, host, 'right');
    return true;
  } catch {
    return false;
  }
}

testIf(canSign(), 'needs a kernel with TCP_MD5SIG')('silent neighbours hold no thread and no other neighbour', async () => {
  const target = { host, port: (server.address() as AddressInfo).port, timeoutMs: 2_000 };
  const silent = Array.from({ length: 8 }, () => signedConnection(target, 'wrong').catch((error: Error) => error.message));
  const others = stat('/').then(async () => text(await signedConnection(target, 'right')));
  expect(await Promise.race([others, ...silent])).toBe('hello');
  expect(new Set(await Promise.all(silent))).toEqual(new Set([`${host} does not answer, or has another password`]));
});
