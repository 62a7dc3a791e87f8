import { createHmac, randomBytes } from 'node:crypto';
import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import { createServer, type IncomingMessage, type Server, type ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';
import { userInfo } from 'node:os';
import { json, text } from 'node:stream/consumers';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { DaemonSlice } from '../../../../../../test/fixtures/daemon-slice.js';
import { until } from '../../../../../../test/fixtures/until.js';
import { isWanted } from './event-filter.js';
import { syslogLine } from './syslog-target.js';

interface Stream {
  readonly stream: Readonly<Record<string, string>>;
  readonly values: readonly (readonly [string, string])[];
}
let slice: DaemonSlice;
let loki: Server;
const pushed: Stream[] = [];
const seen: string[] = [];
let status = 204;
beforeAll(async () => {
  slice = await DaemonSlice.start();
  const answer = async (request: IncomingMessage, response: ServerResponse): Promise<void> => {
    seen.push(`${request.method} ${request.url} ${request.headers.authorization}`);
    const { streams } = (await json(request)) as { readonly streams: Stream[] };
    if (status < 300) pushed.push(...streams);
    response.writeHead(status).end();
  };
  loki = createServer((request, response) => void answer(request, response));
  await new Promise<void>((resolve) => loki.listen(0, '127.0.0.1', resolve));
  const url = `http://127.0.0.1:${(loki.address() as AddressInfo).port}`;
  const auth = { 'loki.auth.username': 'incus', 'loki.auth.password': 'secret' };
  await slice.ok('PATCH', '/1.0', {
    config: { 'loki.api.url': url, 'loki.labels': 'requester-username', 'loki.instance': 'here', ...auth },
  });
});
afterAll(async () => {
  await slice.dispose();
  loki.close();
});

const lines = (): string[] => pushed.flatMap(({ values }) => values.map(([, line]) => line));

test('lifecycle events arrive with labels and lines as those of Incus', async () => {
  await slice.ok('POST', '/1.0/projects', { name: 'web' });
  await until(() => lines().some((line) => line.endsWith('project-created')), 10_000, 'the event');
  expect(seen).toContain(`POST /loki/api/v1/push Basic ${Buffer.from('incus:secret').toString('base64')}`);
  const found = pushed.find(({ values }) => values.some(([, line]) => line.endsWith('project-created')));
  expect(found?.stream).toMatchObject({ app: 'incus', type: 'lifecycle', instance: 'here', requester_username: userInfo().username });
  expect(found?.values.find(([, line]) => line.endsWith('project-created'))?.[1]).toBe(
    'action="project-created" requester-address="@" requester-protocol="unix" source="/1.0/projects/web" project-created',
  );
});

test('what Loki could not take is sent again; a key that is unset ends it', async () => {
  status = 503;
  const before = seen.length;
  await slice.ok('POST', '/1.0/projects', { name: 'late' });
  await until(() => seen.length > before, 10_000, 'an attempt');
  status = 204;
  await until(() => lines().some((line) => line.includes('/1.0/projects/late')), 30_000, 'the event to be sent again');
  await slice.ok('PATCH', '/1.0', { config: { 'loki.api.url': '' } });
  await slice.ok('POST', '/1.0/projects', { name: 'silent' });
  await slice.stop();
  expect(lines().some((line) => line.includes('silent'))).toBe(false);
  slice = await DaemonSlice.start(slice.dir);
});

test('other targets are named by keys, and each gets what it wants', async () => {
  const syslog = createSocket('udp4').bind(0, '127.0.0.1');
  const said: string[] = [];
  syslog.on('message', (line) => void said.push(line.toString()));
  await once(syslog, 'listening');
  const hooked: { metadata: { action: string } }[] = [];
  const key = randomBytes(32);
  const webhook = createServer((request, response) => {
    void text(request).then((body) => {
      const { 'webhook-id': id, 'webhook-timestamp': at, 'webhook-signature': signature } = request.headers;
      const expected = createHmac('sha256', key)
        .update(`${String(id)}.${String(at)}.${body}`)
        .digest('base64');
      if (signature === `v1,${expected}`) hooked.push(JSON.parse(body) as never);
    });
    response.end();
  }).listen(0, '127.0.0.1');
  await once(webhook, 'listening');
  const target = (name: string, values: Record<string, string>): [string, string][] =>
    Object.entries(values).map(([key, value]) => [`logging.${name}.${key}`, value]);
  const config = Object.fromEntries([
    ...target('siem', { 'target.type': 'syslog', 'target.address': `127.0.0.1:${syslog.address().port}`, 'target.facility': 'auth' }),
    ...target('siem', { types: 'lifecycle,audit' }),
    ...target('hook', { 'target.type': 'webhook', 'target.address': `http://127.0.0.1:${(webhook.address() as AddressInfo).port}/x` }),
    ...target('hook', { 'lifecycle.types': 'profile-', 'target.secret': `whsec_${key.toString('base64')}` }),
  ]);
  await slice.ok('PATCH', '/1.0', { config });
  await slice.ok('POST', '/1.0/projects', { name: 'heard' });
  await slice.ok('POST', '/1.0/profiles', { name: 'hooked' });
  await until(() => hooked.length > 0 && said.some((line) => line.includes('project-created')), 20_000, 'both targets');
  expect(hooked.map(({ metadata }) => metadata.action)).toEqual(['profile-created']);
  expect(said.find((line) => line.includes('/1.0/projects/heard'))).toMatch(/^<38>\S+Z \S+ incus\[\d+\]: type: lifecycle log: \{/);
  await until(() => said.some((line) => line.includes('type: audit log: ') && line.includes('"path":"/1.0/projects"')), 20_000, 'audit');
  await slice.ok('PATCH', '/1.0', { config: Object.fromEntries(Object.keys(config).map((key) => [key, ''])) });
  syslog.close();
  webhook.close();
});

test('a target key that does not exist is refused, and so are a wrong type and address', async () => {
  for (const config of [
    { 'logging.a.targt.type': 'loki' },
    { 'logging.a.target.type': 'fax' },
    { 'logging.a.target.type': 'loki', 'logging.a.target.address': 'loki:3100' },
  ])
    expect((await slice.ask('PATCH', '/1.0', { config })).status).toBe(400);
});

test('events go by type, level, project and action', () => {
  const all = { types: ['logging', 'lifecycle'], level: 'warn', projects: [], actions: [] };
  const log = (level: string) => ({ type: 'logging', timestamp: '', metadata: { level, message: '', context: {} } });
  expect(['error', 'warning', 'info', 'debug'].filter((level) => isWanted(log(level), all))).toEqual(['error', 'warning']);
  expect(isWanted(log('error'), { ...all, types: ['lifecycle'] })).toBe(false);
  const change = { type: 'lifecycle', timestamp: '', project: 'web', metadata: { action: 'instance-started' } };
  expect(isWanted(change, { ...all, projects: ['web'], actions: ['profile-', 'instance-'] })).toBe(true);
  expect(isWanted(change, { ...all, projects: ['default'] })).toBe(false);
  expect(isWanted(change, { ...all, actions: ['profile-'] })).toBe(false);
});

test('nobody can make up a line of syslog', () => {
  const event = { type: 'logging', timestamp: 'T', metadata: { level: 'error', message: 'a\n<0>b', context: {} } };
  expect(syslogLine(event, { facility: '', hostName: 'h' }, 7)).toBe(
    '<27>T h incus[7]: type: logging log: {"level":"error","message":"a\\n<0>b","context":{}}',
  );
});
