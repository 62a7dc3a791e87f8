import { once } from 'node:events';
import { join } from 'node:path';
import { afterAll, afterEach, beforeAll, expect, test } from '@jest/globals';
import { WebSocket } from 'ws';
import type { Event } from '@incus/api/server/event.js';
import { DaemonSlice } from '../../../../../test/fixtures/daemon-slice.js';
import { until } from '../../../../../test/fixtures/until.js';

let slice: DaemonSlice;
const sockets: WebSocket[] = [];

beforeAll(async () => {
  slice = await DaemonSlice.start();
});
afterEach(() => {
  for (const socket of sockets.splice(0)) socket.terminate();
});
afterAll(async () => {
  await slice.dispose();
});

async function listen(query: string): Promise<Event[]> {
  const heard: Event[] = [];
  const socket = new WebSocket(`ws+unix:${join(slice.dir, 'unix.socket')}:/1.0/events?type=lifecycle${query}`);
  sockets.push(socket);
  socket.on('message', (data: Buffer) => heard.push(JSON.parse(data.toString()) as Event));
  await once(socket, 'open');
  return heard;
}
const sources = (events: readonly Event[]): string[] => events.map((event) => (event.metadata as { readonly source: string }).source);
const create = (name: string): Promise<never> => slice.ok('POST', '/1.0/profiles', { name });

test('a listener that was away is sent what it missed, then what is new, each once and as it was', async () => {
  const before = await listen('');
  await create('a');
  await until(() => before.length === 1, 10_000, 'the first event');
  const since = before[0]?.revision ?? Number.NaN;
  await create('b');
  await create('c');
  await until(() => before.length === 3, 10_000, 'all events');
  const resumed = await listen(`&since=${since}`);
  await until(() => resumed.length === 2, 10_000, 'the missed events');
  expect(resumed).toEqual(before.slice(1));
  await create('d');
  await until(() => resumed.length === 3, 10_000, 'a new event');
  expect(sources(resumed)).toEqual(['/1.0/profiles/b', '/1.0/profiles/c', '/1.0/profiles/d']);
  const revisions = resumed.map((event) => event.revision ?? 0);
  expect(revisions).toEqual(revisions.toSorted((a, b) => a - b));
});

test('only what belongs to the project that is listened to is sent again', async () => {
  await slice.ok('POST', '/1.0/projects', { name: 'other', config: { 'features.profiles': 'true' } });
  await slice.ok('POST', '/1.0/profiles?project=other', { name: 'there' });
  const others = await listen('&project=other&since=0');
  await until(() => others.length > 0, 10_000, 'the events of the project');
  expect(sources(others).filter((source) => source.includes('profiles'))).toEqual(['/1.0/profiles/there?project=other']);
});

test('what is no revision is refused, and so is what is not remembered any more', async () => {
  const answer = async (query: string): Promise<string> => {
    const socket = new WebSocket(`ws+unix:${join(slice.dir, 'unix.socket')}:/1.0/events?since=${query}`);
    sockets.push(socket);
    const [error] = (await once(socket, 'error')) as [Error];
    return error.message;
  };
  expect(await answer('yesterday')).toContain('400');
  await slice.store.adminSql((connection) => connection.run("UPDATE config SET value = value WHERE key = 'none'"));
  const { writer } = (slice.store as unknown as { readonly replica: { readonly writer: { exec(sql: string): void } } }).replica;
  writer.exec('DELETE FROM commits WHERE revision < 3');
  expect(await answer('0')).toContain('412');
});
