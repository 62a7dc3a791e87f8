import { afterAll, beforeAll, expect, test } from '@jest/globals';
import type { Instance } from '@incus/api/instances/instance.js';
import { DaemonSlice } from '../../../../../test/fixtures/daemon-slice.js';

let slice: DaemonSlice;
beforeAll(async () => {
  slice = await DaemonSlice.start();
  await slice.addPool();
  await slice.ok('POST', '/1.0/projects', { name: 'other', config: { 'features.profiles': 'false' } });
  await slice.ok('POST', '/1.0/profiles', {
    name: 'more',
    config: { 'user.a': 'profile', 'user.z': 'profile' },
    devices: { zero: { type: 'none' }, root: { type: 'disk', path: '/', pool: 'pool', 'user.note': 'x' } },
  });
  const create = async (name: string, more: object, query = ''): Promise<void> =>
    expect(await slice.outcome(await slice.ask('POST', `/1.0/instances${query}`, { name, source: { type: 'none' }, ...more }))).toBe('');
  await create('plain', {});
  await create('layered', { profiles: ['default', 'more'], config: { 'user.a': 'own', 'user.b': 'own' }, ephemeral: true });
  await create('devices', { devices: { b: { type: 'none' }, a: { type: 'none' } }, description: 'said "so"\n\u0001 é 🦆 <&>' });
  await create('bare', {
    profiles: [],
    devices: { root: { type: 'disk', path: '/', pool: 'pool' } },
    config: { 'user.text': 'é "\\\u2028' },
  });
  await create('elsewhere', {}, '?project=other');
  const start = { state: { action: 'start', timeout: -1 } };
  expect(await slice.outcome(await slice.ask('PUT', '/1.0/instances', start))).toBe('');
});
afterAll(() => slice.dispose());

/** The keys in the order they were sent, which a comparison of objects would ignore. */
const texts = (instances: readonly Instance[]): string[] => instances.map((instance) => JSON.stringify(instance));

test.each([
  ['', ['bare', 'devices', 'layered', 'plain']],
  ['&all-projects=true', ['bare', 'devices', 'layered', 'plain', 'elsewhere']],
  ['&all-projects=yes', ['bare', 'devices', 'layered', 'plain', 'elsewhere']],
  ['&project=other', ['elsewhere']],
])('a list assembled as text equals the list rendered from objects (%j)', async (query, names) => {
  const listed = (await slice.ok('GET', `/1.0/instances?recursion=1${query}`)) as Instance[];
  expect(listed.map(({ name }) => name)).toEqual(names);
  // A filter forces the list to be rendered from objects.
  const built = (await slice.ok('GET', `/1.0/instances?recursion=1&filter=name+ne+nothing${query}`)) as Instance[];
  expect(texts(listed)).toEqual(texts(built));
  for (const instance of listed) {
    const path = `/1.0/instances/${instance.name}?project=${instance.project}`;
    expect(JSON.stringify(instance)).toBe(JSON.stringify(await slice.ok('GET', path)));
  }
});

test('a repeated list request shows the changes since the previous one', async () => {
  const list = async (): Promise<Instance | undefined> =>
    ((await slice.ok('GET', '/1.0/instances?recursion=1')) as Instance[]).find(({ name }) => name === 'plain');
  expect(await list()).toMatchObject({ description: '', status: 'Running' });
  await slice.ok('PATCH', '/1.0/instances/plain', { description: 'changed' });
  expect(await list()).toMatchObject({ description: 'changed', status: 'Running' });
  const stop = { action: 'stop', force: true, timeout: 5 };
  expect(await slice.outcome(await slice.ask('PUT', '/1.0/instances/plain/state', stop))).toBe('');
  expect(await list()).toMatchObject({ description: 'changed', status: 'Stopped' });
});

test('a list without instances is an empty array', async () => {
  await slice.ok('POST', '/1.0/projects', { name: 'empty' });
  expect(await slice.ok('GET', '/1.0/instances?recursion=1&project=empty')).toEqual([]);
});
