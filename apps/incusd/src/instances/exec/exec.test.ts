import { once } from 'node:events';
import { join } from 'node:path';
import { afterAll, afterEach, beforeAll, expect, jest, test } from '@jest/globals';
import { WebSocket } from 'ws';
import { CUT_NOTICE } from '@incus/drivers/instance/recorded-output.js';
import { type Answer, DaemonSlice } from '../../../../../test/fixtures/daemon-slice.js';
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

function socketOf({ operation, metadata }: Answer, name: string): WebSocket {
  const { fds } = (metadata as { metadata: { fds: Record<string, string> } }).metadata;
  return new WebSocket(`ws+unix:${join(slice.dir, 'unix.socket')}:${operation}/websocket?secret=${fds[name] ?? ''}`);
}

test('the operation of a command says so if its recording ends with the notice of a cut', async () => {
  const metadataOf = async (text: string): Promise<object> => {
    const { operation } = await slice.ask('POST', '/1.0/instances/c/exec', { command: ['echo', text], 'record-output': true });
    return (await slice.ok<{ metadata: object }>('GET', `${operation}/wait`)).metadata;
  };
  expect(await metadataOf('short')).toEqual({ return: 0, output: expect.anything() });
  expect(await metadataOf(CUT_NOTICE.slice(0, -1))).toMatchObject({ return: 0, x_output_truncated: true });
  expect(await slice.ok('GET', '/1.0/instances/c/logs/exec-output')).toHaveLength(4);
});

test('a wait that times out returns the running operation, and a cancel ends the command', async () => {
  const post = { command: ['sh', '-c', 'echo up; sleep 1000'], 'wait-for-websocket': true, interactive: true };
  const begun = await slice.ask('POST', '/1.0/instances/c/exec', post);
  const { operation } = begun;
  const [terminal, control] = [socketOf(begun, '0'), socketOf(begun, 'control')];
  await Promise.all([once(terminal, 'message'), once(control, 'open')]);
  expect(await slice.ask('GET', `${operation}/wait?timeout=0`)).toMatchObject({ error: '', metadata: { status: 'Running' } });
  const closed = once(terminal, 'close');
  await slice.ok('DELETE', operation);
  await closed;
  expect(await slice.ok('GET', `${operation}/wait`)).toMatchObject({ status: 'Cancelled', metadata: { return: 137 } });
});

/** Connects the sockets of a new session in their order, and loses the first before the session begins. @returns The ended operation */
async function withLostSocket(route: string, post: object, [lost, ...others]: readonly [string, ...string[]]): Promise<unknown> {
  const connects = jest.spyOn(SecretSockets.prototype, 'connect');
  const begun = await slice.ask('POST', `/1.0/instances/c/${route}`, post);
  const connect = async (name: string): Promise<WebSocket> => {
    const socket = socketOf(begun, name);
    await once(socket, 'open');
    return socket;
  };
  (await connect(lost)).terminate();
  const accepted = connects.mock.contexts[0] as SecretSockets<string>;
  await until(() => accepted.get(lost)?.readyState === WebSocket.CLOSED, 10_000, 'the daemon to lose the socket');
  const sockets = await Promise.all(others.map(connect));
  try {
    return await slice.ok('GET', `${begun.operation}/wait?timeout=20`);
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
