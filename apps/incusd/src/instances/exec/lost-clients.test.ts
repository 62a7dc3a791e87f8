import { once } from 'node:events';
import { join } from 'node:path';
import { afterAll, afterEach, beforeAll, expect, jest, test } from '@jest/globals';
import { WebSocket } from 'ws';
import { DaemonSlice } from '../../../../../test/fixtures/daemon-slice.js';
import { until } from '../../../../../test/fixtures/until.js';
import { SecretSockets } from '../../core/operations/secret-sockets.js';

let slice: DaemonSlice;
beforeAll(async () => {
  slice = await DaemonSlice.start();
  await slice.addPool();
  const created = await slice.ask('POST', '/1.0/instances', { name: 'c', source: { type: 'none' }, start: true });
  expect(await slice.outcome(created)).toBe('');
});
afterEach(() => void jest.restoreAllMocks());
afterAll(() => slice.dispose());

/** Connects the sockets of a new session in their order, and loses the first before the session begins. @returns The ended operation */
async function withLostSocket(route: string, post: object, [lost, ...others]: readonly [string, ...string[]]): Promise<unknown> {
  const connects = jest.spyOn(SecretSockets.prototype, 'connect');
  const { operation, metadata } = await slice.ask('POST', `/1.0/instances/c/${route}`, post);
  const { fds } = (metadata as { metadata: { fds: Record<string, string> } }).metadata;
  const connect = async (name: string): Promise<WebSocket> => {
    const socket = new WebSocket(`ws+unix:${join(slice.dir, 'unix.socket')}:${operation}/websocket?secret=${fds[name] ?? ''}`);
    await once(socket, 'open');
    return socket;
  };
  (await connect(lost)).terminate();
  const accepted = connects.mock.contexts[0] as SecretSockets<string>;
  await until(() => accepted.get(lost)?.readyState === WebSocket.CLOSED, 10_000, 'the daemon to lose the socket');
  const sockets = await Promise.all(others.map(connect));
  try {
    return await slice.ok('GET', `${operation}/wait?timeout=20`);
  } finally {
    for (const socket of sockets) socket.terminate();
  }
}

test.each([
  { lost: 'control', others: ['0', '1', '2'], command: ['sleep', '1000'], status: 137 },
  { lost: '1', others: ['0', '2'], command: ['sleep', '1000'], status: 137 },
  { lost: '0', others: ['1', '2'], command: ['cat'], status: 0 },
])('a command ends if its socket $lost was lost before its start', async ({ lost, others, command, status }) => {
  const ended = await withLostSocket('exec', { command, 'wait-for-websocket': true }, [lost, ...others]);
  expect(ended).toMatchObject({ status: 'Success', metadata: { return: status } });
});

test.each([
  ['control', '0'],
  ['0', 'control'],
])('a console is freed if its socket %s was lost before it was open', async (lost, other) => {
  expect(await withLostSocket('console', { type: 'console' }, [lost, other])).toMatchObject({ status: 'Success' });
});
