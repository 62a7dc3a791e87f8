import { once } from 'node:events';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { invalid } from '@incus/base/fault.js';
import { duplexPair } from '@incus/drivers/sftp/duplex-pair.js';
import { WebSocket } from 'ws';
import { type Answer, DaemonSlice } from '../../../../../test/fixtures/daemon-slice.js';
import { InstanceRuntime } from '../core/instance-runtime.js';

let slice: DaemonSlice;
let hasVnc = true;

const done = async (answer: Promise<Answer>): Promise<void> => expect(await slice.outcome(await answer)).toBe('');

beforeAll(async () => {
  slice = await DaemonSlice.start();
  await slice.addPool();
  for (const [name, type] of Object.entries({ c1: 'container', v1: 'virtual-machine' })) {
    await done(slice.ask('POST', '/1.0/instances', { name, type, source: { type: 'none' } }));
    await done(slice.ask('PUT', `/1.0/instances/${name}/state`, { action: 'start' }));
  }
  // A screen that echoes its input.
  const openScreen = async (): Promise<unknown> => {
    const [mine, theirs] = duplexPair();
    mine.on('data', (chunk: Buffer) => mine.write(`seen ${chunk.toString()}`));
    return theirs;
  };
  // A VNC server that greets, and ends the connection at the first input.
  const openVnc = async (): Promise<unknown> => {
    if (!hasVnc) throw invalid('No VNC server');
    const [mine, theirs] = duplexPair();
    mine.write('RFB 003.008\n');
    mine.once('data', () => mine.end());
    return theirs;
  };
  Object.assign(slice.get(InstanceRuntime).driver('virtual-machine'), { openScreen, openVnc });
});
afterAll(() => slice.dispose());

interface Begun {
  readonly id: string;
  readonly metadata: { readonly fds: Readonly<Record<string, string>> };
}

const socketOf = (id: string, secret: string | undefined): WebSocket =>
  new WebSocket(`ws+unix://${join(slice.dir, 'unix.socket')}:/1.0/operations/${id}/websocket?secret=${secret}`);

const connect = async (id: string, secret: string | undefined): Promise<WebSocket> => {
  const socket = socketOf(id, secret);
  await once(socket, 'open');
  return socket;
};

test('the VGA console has one stream for each connection, until the client disconnects', async () => {
  const answer = await slice.ask('POST', '/1.0/instances/v1/console', { type: 'vga' });
  const { id, metadata } = answer.metadata as Begun;
  const control = await connect(id, metadata.fds['control']);
  const channels = [await connect(id, metadata.fds['0']), await connect(id, metadata.fds['0'])];
  for (const [index, channel] of channels.entries()) {
    channel.send(Buffer.from(`channel ${index}`));
    expect(String((await once(channel, 'message'))[0])).toBe(`seen channel ${index}`);
  }
  const ended = channels.map((channel) => once(channel, 'close'));
  control.close();
  await Promise.all(ended);
  expect(await slice.outcome(answer)).toBe('');
});

test('the VNC console sends binary frames only, and its websocket closes with the connection to the VM', async () => {
  const answer = await slice.ask('POST', '/1.0/instances/v1/console', { type: 'x-vnc' });
  const { id, metadata } = answer.metadata as Begun;
  const control = await connect(id, metadata.fds['control']);
  const screen = socketOf(id, metadata.fds['0']);
  const frames: unknown[] = [];
  screen.on('message', (data: Buffer, isBinary) => {
    frames.push([data.toString(), isBinary]);
    screen.send(data);
  });
  await once(screen, 'close');
  expect(frames).toEqual([['RFB 003.008\n', true]]);
  control.close();
  expect(await slice.outcome(answer)).toBe('');
});

test('a VM without a VNC server is reported before an operation begins', async () => {
  hasVnc = false;
  expect(await slice.ask('POST', '/1.0/instances/v1/console', { type: 'x-vnc' })).toMatchObject({ status: 400, error: 'No VNC server' });
});

test.each(['vga', 'x-vnc'])('a container has no console of type %s', async (type) => {
  expect((await slice.ask('POST', '/1.0/instances/c1/console', { type })).error).toBe('VGA console is only supported by virtual machines');
});
