import { once } from 'node:events';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { WebSocket } from 'ws';
import { CUT_NOTICE } from '@incus/drivers/instance/recorded-output.js';
import { DaemonSlice } from '../../../../../test/fixtures/daemon-slice.js';

let slice: DaemonSlice;
beforeAll(async () => {
  slice = await DaemonSlice.start();
  await slice.addPool();
  const created = await slice.ask('POST', '/1.0/instances', { name: 'c', source: { type: 'none' }, start: true });
  expect(await slice.outcome(created)).toBe('');
});
afterAll(() => slice.dispose());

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
  const { operation, metadata } = await slice.ask('POST', '/1.0/instances/c/exec', post);
  const { fds } = (metadata as { metadata: { fds: Record<string, string> } }).metadata;
  const socketOf = (name: string): WebSocket =>
    new WebSocket(`ws+unix:${join(slice.dir, 'unix.socket')}:${operation}/websocket?secret=${fds[name] ?? ''}`);
  const [terminal, control] = [socketOf('0'), socketOf('control')];
  await Promise.all([once(terminal, 'message'), once(control, 'open')]);
  expect(await slice.ask('GET', `${operation}/wait?timeout=0`)).toMatchObject({ error: '', metadata: { status: 'Running' } });
  const closed = once(terminal, 'close');
  await slice.ok('DELETE', operation);
  await closed;
  expect(await slice.ok('GET', `${operation}/wait`)).toMatchObject({ status: 'Cancelled', metadata: { return: 137 } });
});
