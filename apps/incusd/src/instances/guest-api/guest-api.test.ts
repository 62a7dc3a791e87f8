import { createHash } from 'node:crypto';
import { once } from 'node:events';
import { type IncomingMessage, request as httpRequest } from 'node:http';
import { connect, type Socket } from 'node:net';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { afterAll, afterEach, beforeAll, beforeEach, expect, test } from '@jest/globals';
import type { Instance } from '@incus/api/instances/instance.js';
import type { FakeDriver } from '@incus/drivers/instance/fake/fake.driver.js';
import { WebSocket } from 'ws';
import { type Answer, DaemonSlice } from '../../../../../test/fixtures/daemon-slice.js';
import { sha256, unified } from '../../../../../test/fixtures/images-slice.js';
import { until } from '../../../../../test/fixtures/until.js';
import { InstanceRuntime } from '../core/instance-runtime.js';

let slice: DaemonSlice;
const open: { destroy(): void }[] = [];

beforeAll(async () => {
  slice = await DaemonSlice.start();
  await slice.addPool();
  const config = {
    'user.foo': 'bar %s',
    'cloud-init.user-data': '#cloud-config\n',
    'user.meta-data': 'more: yes',
    'limits.memory': '1GiB',
  };
  for (const name of ['mine', 'other'])
    await done(
      slice.ask('POST', '/1.0/instances', { name, source: { type: 'none' }, config, devices: { eth0: { type: 'nic', nictype: 'p2p' } } }),
    );
  await change('mine', 'start');
});
afterAll(() => slice.dispose());
beforeEach(() => visit('mine'));
afterEach(() => {
  for (const connection of open.splice(0)) connection.destroy();
});

const driver = (): FakeDriver => slice.get(InstanceRuntime).driver('container') as FakeDriver;
const visit = (key: string, isRoot = true): void => void (driver().visitor = { key, isRoot });
const done = async (answer: Promise<Answer>): Promise<void> => expect(await slice.outcome(await answer)).toBe('');
const change = (name: string, action: string): Promise<void> =>
  done(slice.ask('PUT', `/1.0/instances/${name}/state`, { action, force: true }));
const instance = async (name = 'mine'): Promise<Instance> => (await slice.ok('GET', `/1.0/instances/${name}`)) as Instance;
const socketPath = (): string => join(slice.dir, 'guestapi/sock');

interface Reply {
  readonly status: number;
  readonly type: string | undefined;
  readonly body: string;
}

async function ask(path: string, method = 'GET', body?: string): Promise<Reply> {
  const reply = await start(path, method, body);
  return { status: reply.statusCode ?? 0, type: reply.headers['content-type'], body: await text(reply) };
}

function start(path: string, method = 'GET', body?: string): Promise<IncomingMessage> {
  return new Promise((resolve, reject) => {
    const sent = httpRequest({ socketPath: socketPath(), path, method, agent: false }, resolve);
    sent.once('error', reject);
    open.push(sent);
    sent.end(body);
  });
}

test('an instance reads what concerns it: JSON and plain values, no envelope', async () => {
  expect(await ask('/')).toEqual({ status: 200, type: 'application/json', body: '["/1.0"]\n' });
  expect(JSON.parse((await ask('/1.0')).body)).toEqual({
    ...{ state: 'Started', api_version: '1.0', instance_type: 'container' },
    location: expect.any(String),
  });
  expect(JSON.parse((await ask('/1.0/config')).body)).toEqual([
    '/1.0/config/cloud-init.user-data',
    '/1.0/config/user.foo',
    '/1.0/config/user.meta-data',
  ]);
  expect(await ask('/1.0/config/user.foo')).toEqual({ status: 200, type: 'application/octet-stream', body: 'bar %s' });
  const { config } = await instance();
  expect((await ask('/1.0/meta-data')).body).toBe(
    `#cloud-config\ninstance-id: ${config['volatile.cloud-init.instance-id']}\nlocal-hostname: mine\nmore: yes`,
  );
  expect(JSON.parse((await ask('/1.0/devices')).body)).toEqual({
    eth0: { type: 'nic', nictype: 'p2p', hwaddr: config['volatile.eth0.hwaddr'] },
    root: { type: 'disk', path: '/', pool: 'pool' },
  });
});

test.each([
  ['GET', '/1.0/config/limits.memory', 403, 'not authorized'],
  ['GET', '/1.0/config/user.none', 404, 'not found'],
  ['GET', '/1.0/config/%zz', 400, 'bad request'],
  ['GET', '/1.0/instances', 404, '404 page not found'],
  ['DELETE', '/1.0', 405, 'method "DELETE" not allowed'],
  ['PATCH', '/1.0', 400, 'EOF'],
])('%s %s is refused in plain words', async (method, path, status, words) => {
  expect(await ask(path, method)).toEqual({ status, type: 'text/plain; charset=utf-8', body: `${words}\n` });
});

test('who is in no instance, or not its root, gets nothing', async () => {
  driver().visitor = undefined;
  expect(await ask('/')).toMatchObject({ status: 500, body: 'pid not in container?\n' });
  visit('mine', false);
  expect(await ask('/1.0/config/user.foo')).toMatchObject({ status: 401, body: 'Access denied for non-root user\n' });
  visit('other');
  expect(await ask('/')).toMatchObject({ status: 500 });
});

test('a connection that outlives the run of its instance speaks for nobody', async () => {
  const socket = connect(socketPath());
  open.push(socket);
  expect(await exchange(socket, 'GET /1.0/config/user.foo HTTP/1.1\r\nHost: x\r\n\r\n')).toContain('bar %s');
  await change('mine', 'restart');
  expect(await exchange(socket, 'GET /1.0/config/user.foo HTTP/1.1\r\nHost: x\r\n\r\n')).toContain('pid not in container?');
});

async function exchange(socket: Socket, request: string): Promise<string> {
  socket.write(request);
  return String((await once(socket, 'data'))[0]);
}

test('a guest says when it is ready: status, key and event follow, until it stops', async () => {
  const events = slice.events.length;
  const readyEvents = (): unknown[] => slice.events.slice(events).filter(({ lifecycle }) => lifecycle.action === 'instance-ready');
  const say = (state: string): Promise<Reply> => ask('/1.0', 'PATCH', JSON.stringify({ state }));
  expect(await say('Ready')).toMatchObject({ status: 200, body: '' });
  expect(await instance()).toMatchObject({ status: 'Ready', config: { 'volatile.last_state.ready': 'true' } });
  expect((await ask('/1.0')).body).toContain('"state":"Ready"');
  expect(readyEvents()).toMatchObject([{ project: 'default', lifecycle: { source: '/1.0/instances/mine' } }]);
  expect(await say('Started')).toMatchObject({ status: 200 });
  expect(await instance()).toMatchObject({ status: 'Running', config: { 'volatile.last_state.ready': 'false' } });
  expect(readyEvents()).toHaveLength(1);
  expect(await say('Stopped')).toMatchObject({ status: 400, body: 'Invalid state "Stopped"\n' });
  await say('Ready');
  await change('mine', 'restart');
  expect(await instance()).toMatchObject({ status: 'Running', config: { 'volatile.last_state.ready': 'false' } });
});

interface Heard {
  readonly type: string;
  readonly metadata: unknown;
}

async function listen(query = ''): Promise<Heard[]> {
  const heard: Heard[] = [];
  const reply = await start(`/1.0/events${query}`);
  reply.on('data', (chunk: Buffer) =>
    heard.push(
      ...chunk
        .toString()
        .trim()
        .split('\n')
        .map((line) => JSON.parse(line) as Heard),
    ),
  );
  reply.on('error', () => undefined);
  return heard;
}

async function listenBySocket(query = ''): Promise<Heard[]> {
  const heard: Heard[] = [];
  const socket = new WebSocket(`ws+unix:${socketPath()}:/1.0/events${query}`);
  open.push({ destroy: () => socket.terminate() });
  socket.on('message', (data: Buffer) => heard.push(JSON.parse(data.toString()) as Heard));
  await once(socket, 'open');
  return heard;
}

test('changes of its own configuration and devices are told to a running instance, as stream and by websocket', async () => {
  const all = [await listen(), await listenBySocket()];
  const some = [await listen('?type=device'), await listenBySocket('?type=config')];
  await slice.ok('PATCH', '/1.0/instances/mine', { config: { 'user.foo': 'baz', 'limits.memory': '2GiB' } });
  await slice.ok('PATCH', '/1.0/instances/other', { config: { 'user.foo': 'secret' } });
  const root = { type: 'disk', path: '/', pool: 'pool', size: '1GiB' };
  const mnt = { type: 'disk', source: '/tmp', path: '/mnt' };
  await slice.ok('PATCH', '/1.0/instances/mine', { devices: { mnt } });
  await slice.ok('PATCH', '/1.0/profiles/default', { config: { 'user.profile': 'x' }, devices: { root } });
  const { config, devices } = await instance();
  await slice.ok('PUT', '/1.0/instances/mine', { config, devices: { eth0: devices['eth0'] }, profiles: ['default'] });
  const expected = [
    { type: 'config', metadata: { key: 'user.foo', old_value: 'bar %s', value: 'baz' } },
    { type: 'device', metadata: { action: 'added', name: 'mnt', config: mnt } },
    { type: 'config', metadata: { key: 'user.profile', old_value: '', value: 'x' } },
    { type: 'device', metadata: { action: 'updated', name: 'root', config: root } },
    { type: 'device', metadata: { action: 'removed', name: 'mnt', config: mnt } },
  ];
  for (const heard of all) {
    await until(() => heard.length >= expected.length, 10_000, 'all events');
    expect(heard).toEqual(expected.map((event) => ({ timestamp: expect.any(String), ...event })));
  }
  expect(some.map((heard) => [...new Set(heard.map(({ type }) => type))])).toEqual([['device'], ['config']]);
});

test('security.guestapi is obeyed at once: the socket goes, and so do listeners', async () => {
  const mounts = (): string[] => (driver().specs.get('mine')?.mounts ?? []).map(({ target }) => target);
  expect(mounts()).toEqual(['/dev/incus']);
  const reply = await start('/1.0/events');
  const ended = once(reply.resume(), 'end');
  await slice.ok('PATCH', '/1.0/instances/mine', { config: { 'security.guestapi': 'false' } });
  await ended;
  expect(mounts()).toEqual([]);
  for (const path of ['/1.0/config', '/1.0/devices', '/1.0/events', '/1.0/meta-data'])
    expect(await ask(path)).toMatchObject({ status: 403 });
  expect(await ask('/1.0', 'PATCH', '{"state":"Ready"}')).toMatchObject({ status: 403 });
  await slice.ok('PATCH', '/1.0/instances/mine', { config: { 'security.guestapi': '' } });
  expect(mounts()).toEqual(['/dev/incus']);
  expect(await ask('/1.0/config')).toMatchObject({ status: 200 });
});

test('images that the host gives to everybody, or downloaded itself, may be had by who knows them, if the instance may', async () => {
  const answer = await slice.ask('POST', '/1.0/images', { source: { type: 'instance', name: 'other' }, compression_algorithm: 'none' });
  await done(Promise.resolve(answer));
  const [{ fingerprint }] = (await slice.ok('GET', '/1.0/images?recursion=1')) as [{ fingerprint: string }];
  const path = `/1.0/images/${fingerprint}/export`;
  expect(await ask(path)).toMatchObject({ status: 403 });
  await slice.ok('PATCH', '/1.0/instances/mine', { config: { 'security.guestapi.images': 'true' } });
  expect(await ask(path)).toMatchObject({ status: 404, type: 'application/json' });
  await slice.ok('PATCH', `/1.0/images/${fingerprint}`, { public: true });
  const sum = createHash('sha256');
  for await (const chunk of await start(path)) sum.update(chunk as Buffer);
  expect(sum.digest('hex')).toBe(fingerprint);
  expect(await ask(`/1.0/images/${fingerprint.slice(0, 12)}/export`)).toMatchObject({ status: 404 });
});

test('an instance cannot choose the project of an image', async () => {
  await slice.ok('POST', '/1.0/projects', { name: 'theirs' });
  const image = unified('theirs');
  await done(slice.ask('POST', '/1.0/images?project=theirs', image, { 'content-type': 'application/octet-stream' }));
  await slice.ok('PATCH', '/1.0/instances/mine', { config: { 'security.guestapi.images': 'true' } });
  for (const isPublic of [false, true]) {
    await slice.ok('PATCH', `/1.0/images/${sha256(image)}?project=theirs`, { public: isPublic });
    expect(await ask(`/1.0/images/${sha256(image)}/export?project=theirs`)).toMatchObject({ status: 404 });
  }
});

test('an instance has its allowance of connections and changes, others have theirs', async () => {
  const sockets = Array.from({ length: 80 }, () => connect(socketPath()));
  open.push(...sockets);
  let refused = 0;
  for (const socket of sockets)
    socket
      .on('error', () => undefined)
      .once('close', () => (refused += 1))
      .resume();
  await until(() => refused >= 16, 10_000, 'the refusal of some');
  await change('other', 'start');
  visit('other');
  expect(await ask('/')).toMatchObject({ status: 200 });
  expect(refused).toBeLessThan(40);
  const answers = await Promise.all(Array.from({ length: 20 }, () => ask('/1.0', 'PATCH', '{"state":"Started"}')));
  expect(new Set(answers.map(({ status }) => status))).toEqual(new Set([200, 429]));
});

test('requests that do not wait for their answers, and endless ones, end the connection', async () => {
  for (const request of ['GET / HTTP/1.1\r\nHost: x\r\n\r\n'.repeat(1000), `GET / HTTP/1.1\r\nx: ${'x'.repeat(100_000)}\r\n\r\n`]) {
    const socket = connect(socketPath());
    open.push(socket);
    const closed = new Promise((resolve) => socket.on('error', () => undefined).once('close', resolve));
    socket.resume().write(request);
    await closed;
  }
});

test('what instances said before their daemon started is forgotten, also of those that do not run', async () => {
  await change('mine', 'stop');
  expect(await instance()).toMatchObject({ config: { 'volatile.last_state.ready': 'false' } });
  await slice.stop();
  slice = await DaemonSlice.start(slice.dir);
  expect((await instance()).config['volatile.last_state.ready']).toBeUndefined();
});
