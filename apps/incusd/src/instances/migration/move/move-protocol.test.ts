import { once } from 'node:events';
import type { AddressInfo } from 'node:net';
import { afterEach, beforeEach, expect, test } from '@jest/globals';
import { sendDocument } from '@incus/drivers/storage/transport/channel.js';
import { WebSocket, WebSocketServer } from 'ws';
import { refusalAfterFailure } from './move-protocol.js';
import { WebSocketChannel } from '../../../storage/migration/websocket-channel.js';

let server: WebSocketServer;
let source: WebSocketChannel;
let target: WebSocketChannel;

beforeEach(async () => {
  server = new WebSocketServer({ host: '127.0.0.1', port: 0 });
  await once(server, 'listening');
  const accepted = once(server, 'connection') as Promise<[WebSocket]>;
  const socket = new WebSocket(`ws://127.0.0.1:${(server.address() as AddressInfo).port}`);
  source = new WebSocketChannel(socket);
  target = new WebSocketChannel((await accepted)[0]);
  await once(socket, 'open');
});
afterEach(() => {
  source.close();
  target.close();
  server.close();
});

const FULL = { error: 'Failed to receive: run out of disk space', kind: 'internal' };

test('the refusal of a target that fails during the transfer is found after its transfer data', async () => {
  const program = source.input();
  target.output().end('what rsync answers');
  for await (const _ of program);
  const refusal = refusalAfterFailure(source);
  await sendDocument(target, FULL);
  expect(await refusal).toMatchObject({ message: FULL.error, kind: FULL.kind });
});

test('the refusal of a target that fails before the transfer is found in place of the transfer data', async () => {
  const program = source.input();
  await sendDocument(target, FULL);
  for await (const _ of program);
  expect(await refusalAfterFailure(source)).toMatchObject({ message: FULL.error });
});

test('a closed connection yields no refusal', async () => {
  target.close();
  expect(await refusalAfterFailure(source)).toBeUndefined();
});
