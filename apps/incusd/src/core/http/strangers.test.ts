import { once } from 'node:events';
import type { Socket } from 'node:net';
import { connect as connectTcp } from 'node:net';
import { connect } from 'node:tls';
import { afterAll, afterEach, beforeAll, expect, test } from '@jest/globals';
import { DaemonSlice } from '../../../../../test/fixtures/daemon-slice.js';
import { RoleHolder } from '../../../../../test/fixtures/role-holder.js';
import { until } from '../../../../../test/fixtures/until.js';
import { STRANGER_LIMITS } from './strangers.js';

const DEFAULTS = { ...STRANGER_LIMITS };
let slice: DaemonSlice;
let port: number;
const opened: Socket[] = [];

beforeAll(async () => {
  slice = await DaemonSlice.start();
  port = Number((await slice.listen()).split(':')[1]);
});
afterEach(() => {
  Object.assign(STRANGER_LIMITS, DEFAULTS);
  for (const socket of opened.splice(0)) socket.destroy();
});
afterAll(() => slice.dispose());

function kept<S extends Socket>(socket: S): S {
  opened.push(socket.on('error', () => undefined).resume());
  return socket;
}

async function stranger(text: string | Buffer, localAddress = '127.0.0.1'): Promise<Socket> {
  const socket = kept(connect({ socket: kept(connectTcp({ host: '127.0.0.1', port, localAddress }).pause()), rejectUnauthorized: false }));
  await once(socket, 'secureConnect');
  socket.write(text);
  return socket;
}

const openOf = (sockets: readonly Socket[]): number => sockets.filter(({ destroyed }) => !destroyed).length;
const post = (path: string, bytes: number): string => `POST ${path} HTTP/1.1\r\nHost: a\r\nContent-Length: ${bytes}\r\n\r\n`;

test('a flood of connections from one host closes only its own, and not those of authenticated clients', async () => {
  const trusted = await RoleHolder.trusted(slice, 'steady');
  const { socket: events } = await trusted.listen('type=lifecycle');
  STRANGER_LIMITS.connections = 6;
  const bystander = await stranger('GET /', '127.0.0.2');
  const flood: Socket[] = [];
  while (flood.length < 20) flood.push(await stranger('GET /'));
  await until(() => openOf(flood) === 5, 5000, 'the oldest connections to close');
  expect([bystander.destroyed, flood.at(-1)?.destroyed, events.readyState]).toEqual([false, false, events.OPEN]);
  expect((await trusted.ask('GET', '/1.0/projects')).status).toBe(200);
  events.close();
});

test('unfinished headers share a limit, and the longest are closed first', async () => {
  STRANGER_LIMITS.headerBytes = 1_000_000;
  const short = await stranger('GET / HTTP/1.1\r\n');
  const long: Socket[] = [];
  while (long.length < 6) long.push(await stranger(`GET / HTTP/1.1\r\nX: ${'x'.repeat(400_000)}`));
  await until(() => openOf(long) <= 2, 5000, 'the long headers to close');
  expect(short.destroyed).toBe(false);
});

test('unfinished bodies of strangers share 32 MiB, and a small request still passes', async () => {
  const body = Buffer.concat([Buffer.from(post('/1.0/certificates', 8_000_000)), Buffer.alloc(7_000_000, ' ')]);
  const senders: Socket[] = [];
  while (senders.length < 8) senders.push(await stranger(body));
  await until(() => openOf(senders) <= 4, 10_000, 'the bodies above the limit to close');
  const answer = await slice.askTls(await slice.client('new'), 'POST', '/1.0/certificates', { type: 'client' });
  expect(answer.status).toBe(403);
});

test('a refused request and a refused upgrade lose their connections', async () => {
  STRANGER_LIMITS.lingerMs = 10;
  const refused = [
    await stranger(`${post('/1.0/projects', 1000)}{`),
    await stranger('GET /1.0/events HTTP/1.1\r\nHost: a\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n'),
  ];
  await until(() => openOf(refused) === 0, 5000, 'the connections to close');
  expect(refused.map(({ bytesRead }) => bytesRead > 0)).toEqual([true, true]);
});
