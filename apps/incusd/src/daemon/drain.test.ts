import { once } from 'node:events';
import { createServer, get, type IncomingMessage, type Server, type ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';
import { afterEach, beforeEach, expect, test } from '@jest/globals';
import { until } from '../../../../test/fixtures/until.js';
import { drain } from './drain.js';
import { Traffic } from '../core/http/traffic.js';
import { Lifecycle } from '../core/lifecycle.js';

let server: Server;
let traffic: Traffic;
let lifecycle: Lifecycle;
let running: Set<string>;
let steps: string[];
let download: ServerResponse;

beforeEach(async () => {
  running = new Set();
  steps = [];
  traffic = new Traffic((id) => running.has(id));
  lifecycle = new Lifecycle();
  lifecycle.ready();
  const handlers = traffic.observe({
    request: ({ url }, response) => void (url?.endsWith('/export') === true ? (download = response).write('part') : response.end()),
    upgrade: (_request, socket) => {
      socket.write('HTTP/1.1 101 Switching Protocols\r\nUpgrade: sftp\r\nConnection: Upgrade\r\n\r\n');
      socket.resume().once('end', () => socket.destroy());
    },
  });
  server = createServer(handlers.request).on('upgrade', handlers.upgrade);
  await once(server.listen(0, '127.0.0.1'), 'listening');
});

afterEach(() => void server.close());

const at = (path: string) => ({ host: '127.0.0.1', port: (server.address() as AddressInfo).port, path });
const read = async (): Promise<IncomingMessage> => ((await once(get(at('/1.0')), 'response'))[0] as IncomingMessage).resume();

async function open(path: string): Promise<{ destroy(): void }> {
  const [, socket] = await once(get({ ...at(path), headers: { connection: 'Upgrade', upgrade: 'sftp' } }), 'upgrade');
  return socket as { destroy(): void };
}

function begin(patienceMs = 600_000): ReturnType<typeof drain> {
  lifecycle.requestStop({ force: false, host: false });
  const note = (step: string) => (): void => void steps.push(step);
  const tellMembers = async (): Promise<void> => note('told')();
  return drain({ traffic, lifecycle, patienceMs, announce: (phase) => note(phase)(), tellMembers, stopAccepting: note('cut') });
}

const untilLong = (): Promise<void> => until(() => traffic.longestWorkMs > 600, 5_000, 'the work to count as long');

test('an open event stream does not delay the stop, and members are told before the listeners close', async () => {
  const events = await open('/1.0/events');
  expect(await begin()).toBe('at-rest');
  expect(steps.slice(-3)).toEqual(['restarting', 'told', 'cut']);
  events.destroy();
});

test('a session and an operation are waited for, while other clients are served without keep-alive', async () => {
  const session = await open('/1.0/instances/web/sftp');
  running.add('copy');
  traffic.noteOperation('copy');
  await untilLong();
  const drained = begin();
  expect((await read()).headers.connection).toBe('close');
  expect(() => lifecycle.admit('POST', '/1.0/instances')).not.toThrow();
  session.destroy();
  await read();
  expect(steps).toEqual([]);
  running.clear();
  expect(await drained).toBe('at-rest');
});

test('a download that begins while reads are held is served, and keeps the traffic from resting', async () => {
  traffic.endKeepAlive();
  traffic.hold();
  const [response] = (await once(get(at('/1.0/instances/web/backups/b/export')), 'response')) as [IncomingMessage];
  expect(traffic.isAtRest).toBe(false);
  download.end();
  await once(response.resume(), 'end');
  await until(() => traffic.isAtRest, 5_000, 'the traffic to rest');
});

test('when a session outlasts the patience, the listeners still stay open for a command that has just begun', async () => {
  const session = await open('/1.0/instances/web/sftp');
  await until(() => traffic.longestWorkMs > 2_100, 5_000, 'the session to be old enough to be given up');
  running.add('exec');
  traffic.noteOperation('exec');
  const drained = begin(1);
  await until(() => steps.includes('restarting'), 5_000, 'the patience to run out');
  expect(steps).not.toContain('cut');
  running.clear();
  expect(await drained).toBe('interrupted');
  expect(traffic.isAtRest).toBe(true);
  session.destroy();
});

test.each([
  ['the patience runs out', 'interrupted', 50, undefined],
  ['the stop is requested again', 'interrupted', undefined, false],
  ['the host shuts down', 'abandoned', undefined, true],
])('when %s, the drain ends as %s', async (_when, outcome, patienceMs, host) => {
  const session = await open('/1.0/instances/web/sftp');
  await untilLong();
  const drained = begin(patienceMs);
  if (host !== undefined) lifecycle.requestStop({ force: false, host });
  expect(await drained).toBe(outcome);
  expect(steps.includes('cut')).toBe(outcome === 'interrupted');
  session.destroy();
});
