import { get, type IncomingMessage } from 'node:http';
import { join } from 'node:path';
import { buffer } from 'node:stream/consumers';
import { gunzipSync } from 'node:zlib';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import type { Instance } from '@incus/api/instances/instance.js';
import type { InstanceSummary } from '@incus/api/instances/instance-summary.js';
import { DaemonSlice } from '../../../../../test/fixtures/daemon-slice.js';

let slice: DaemonSlice;
const done = async (...request: Parameters<DaemonSlice['ask']>): Promise<void> =>
  expect(await slice.outcome(await slice.ask(...request))).toBe('');
const summaries = (query = ''): Promise<InstanceSummary[]> => slice.ok('GET', `/1.0/x-instances?${query}`);
const names = (found: readonly InstanceSummary[]): string[] => found.map(({ project, name }) => `${project}/${name}`);

beforeAll(async () => {
  slice = await DaemonSlice.start();
  await slice.addPool();
  await slice.ok('POST', '/1.0/projects', { name: 'another', config: { 'features.profiles': 'false' } });
  const create = (name: string, more: object, query = ''): Promise<void> =>
    done('POST', `/1.0/instances${query}`, { name, source: { type: 'none' }, ...more });
  await create('web', { start: true, ephemeral: true, config: { 'image.description': 'Debian 12', 'image.os': 'ignored' } });
  await create('vm', { start: true, type: 'virtual-machine', config: { 'image.os': 'Alpine', 'image.release': '3.20' } });
  await create('db', { description: 'said "so"\n\u0001 é 🦆 '.repeat(1000), config: { 'image.os': 'Arch' } });
  await create('web', {}, '?project=another');
  await done('PUT', '/1.0/instances/vm/state', { action: 'freeze' });
});
afterAll(() => slice.dispose());

test('summaries have the order and the values of the ordinary list', async () => {
  const [short, full] = await Promise.all([
    summaries('all-projects=true'),
    slice.ok<Instance[]>('GET', '/1.0/instances?recursion=1&all-projects=true'),
  ]);
  expect(full).toMatchObject(short.map(({ image: _image, ...shared }) => shared));
  expect(short.map(({ image, status }) => [image, status])).toEqual([
    ['', 'Stopped'],
    ['Arch', 'Stopped'],
    ['Alpine 3.20', 'Frozen'],
    ['Debian 12', 'Running'],
  ]);
});

test.each([
  ['', ['default/db', 'default/vm', 'default/web']],
  ['name=web&name=db&name=missing&name=%22%27', ['default/db', 'default/web']],
  ['name=web&all-projects=true', ['another/web', 'default/web']],
  ['project=another', ['another/web']],
  ['project=missing', []],
])('the query %j selects its rows', async (query, expected) => {
  expect(names(await summaries(query))).toEqual(expected);
});

test('a repeated request shows the changes since the previous one', async () => {
  await summaries();
  await slice.ok('PATCH', '/1.0/instances/vm', { description: 'changed' });
  await done('PUT', '/1.0/instances/vm/state', { action: 'unfreeze' });
  expect((await summaries())[1]).toMatchObject({ name: 'vm', description: 'changed', status: 'Running' });
});

test('a role on one instance shows only that one, also in glances and histories', async () => {
  await slice.listen();
  const client = await slice.client('viewer');
  const { certificate, fingerprint } = client.certificate;
  await slice.ok('POST', '/1.0/certificates', {
    name: 'viewer',
    type: 'client',
    restricted: true,
    certificate: certificate.replace(/-----[A-Z ]+-----|\n/g, ''),
  });
  const roles = [{ role: 'viewer', type: 'instance', project: 'default', name: 'web' }];
  await slice.ok('POST', '/1.0/x-auth/groups?x-allow-root=true', { name: 'web', members: [`tls/${fingerprint}`], roles });
  for (const path of ['x-instances?all-projects=true', 'x-instances?name=web&name=vm', 'x-instance-glances?name=web&name=vm'])
    expect(names((await slice.askTls(client, 'GET', `/1.0/${path}`)).metadata)).toEqual(['default/web']);
  const status = async (name: string): Promise<number> => (await slice.askTls(client, 'GET', `/1.0/x-usage/instances/${name}`)).status;
  expect([await status('web'), await status('vm'), await status('missing')]).toEqual([200, 403, 403]);
});

test.each([
  ['br, GZIP;q=0.5', '', 'gzip'],
  ['gzip', 'name=web', undefined],
  ['gzip;q=0', '', undefined],
  ['identity', '', undefined],
])('with Accept-Encoding %j and the query %j the encoding is %s', async (accepted, query, encoding) => {
  const request = {
    socketPath: join(slice.dir, 'unix.socket'),
    path: `/1.0/x-instances?${query}`,
    headers: { 'accept-encoding': accepted },
    agent: false,
  };
  const response = await new Promise<IncomingMessage>((resolve, reject) => get(request, resolve).on('error', reject));
  const body = await buffer(response);
  expect(response.headers['content-encoding']).toBe(encoding);
  expect(JSON.parse(String(encoding === undefined ? body : gunzipSync(body)))).toMatchObject({
    type: 'sync',
    metadata: await summaries(query),
  });
});
