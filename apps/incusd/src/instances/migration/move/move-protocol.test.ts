import { once } from 'node:events';
import type { AddressInfo } from 'node:net';
import { afterEach, beforeEach, expect, test } from '@jest/globals';
import { invalid } from '@incus/base/fault.js';
import { coded } from '@incus/base/standard-refusal.js';
import { sendDocument } from '@incus/drivers/storage/transport/channel.js';
import { WebSocket, WebSocketServer } from 'ws';
import { receiveArrival } from './move-protocol.js';
import { refusalAfterFailure, refusalOf } from '../ends/move-refusals.js';
import { remedyFor } from '../../../core/http/remedies/remedy-for.js';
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

test("a target's refusal keeps its code in any wording, and an unknown one has none", async () => {
  const remedyAfter = async (document: object): Promise<unknown> => {
    await sendDocument(target, document);
    return receiveArrival(source).catch((error: unknown) => remedyFor(error, { url: '/1.0/instances/web' }));
  };
  const refusal = refusalOf(invalid('It is off', coded('instance-stopped')));
  expect(await remedyAfter(refusal)).toMatchObject({ x_code: 'instance-stopped', x_actions: [{ command: 'incus start web' }] });
  expect(await remedyAfter({ ...refusal, x_refusal: 'of-a-later-release' })).toEqual({ x_code: 'invalid' });
});
