import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, jest, test } from '@jest/globals';
import { dataVersionOf } from '@incus/api/instances/generation.js';
import { Fault } from '@incus/base/fault.js';
import type { Instance } from '@incus/api/instances/instance.js';
import type { InstanceSnapshot } from '@incus/api/instances/instance-snapshot.js';
import { getInstance } from '@incus/db/repositories/instances/instances.repository.js';
import { type Answer, DaemonSlice } from '../../../../../../test/fixtures/daemon-slice.js';
import { InstanceRuntime } from '../../core/instance-runtime.js';

let slice: DaemonSlice;
beforeAll(async () => {
  slice = await DaemonSlice.start();
  for (const name of ['pool', 'other']) await slice.ok('POST', '/1.0/storage-pools', { name, driver: 'dir' });
  await slice.ok('PUT', '/1.0/profiles/default', { devices: { root: { type: 'disk', path: '/', pool: 'pool' } } });
  await done(
    slice.ask('POST', '/1.0/instances', {
      name: 'c1',
      source: { type: 'none' },
      config: { 'user.a': '1', 'user.b': '1' },
      devices: { gone: { type: 'none' } },
    }),
  );
  writeFileSync(join(slice.dir, 'containers/c1/rootfs/file'), 'then');
  await done(slice.ask('POST', '/1.0/instances/c1/snapshots', { name: 's', expires_at: '2099-01-01T00:00:00Z' }));
  writeFileSync(join(slice.dir, 'containers/c1/rootfs/file'), 'now');
  await slice.ok('PATCH', '/1.0/instances/c1', { config: { 'user.a': '2' } });
});
afterAll(() => slice.dispose());

const done = async (answer: Promise<Answer>): Promise<void> => expect(await slice.outcome(await answer)).toBe('');
const copy = (name: string, source: object, more: object = {}, query = ''): Promise<Answer> =>
  slice.ask('POST', `/1.0/instances${query}`, { name, source: { type: 'copy', source: 'c1', ...source }, ...more });
const instance = (name: string): Promise<Instance> => slice.ok('GET', `/1.0/instances/${name}`);
const file = (key: string): string => readFileSync(join(slice.dir, 'containers', key, 'rootfs/file'), 'utf8');

test('a copy has the files, configuration, devices and snapshots of its source, and its own identity', async () => {
  await done(copy('full', {}));
  const [source, made] = [await instance('c1'), await instance('full')];
  expect(made.config).toMatchObject({ 'user.a': '2', 'user.b': '1', 'volatile.apply_template': 'copy' });
  expect(made.devices).toEqual({ gone: { type: 'none' } });
  for (const key of ['volatile.uuid', 'volatile.uuid.generation', 'volatile.cloud-init.instance-id'])
    expect(made.config[key]).not.toBe(source.config[key]);
  expect(file('full')).toBe('now');
  const snapshots = (await slice.ok('GET', '/1.0/instances/full/snapshots?recursion=1')) as InstanceSnapshot[];
  expect(snapshots).toMatchObject([{ name: 's', expires_at: '2099-01-01T00:00:00Z' }]);
  expect(snapshots[0]?.config['user.a']).toBe('1');
  expect(readFileSync(join(slice.dir, 'containers-snapshots/full/s/rootfs/file'), 'utf8')).toBe('then');
  expect(slice.actions().slice(-2)).toEqual([
    'instance-created /1.0/instances/full',
    'instance-snapshot-created /1.0/instances/full/snapshots/s',
  ]);
});

test('a copy of a snapshot has the files and configuration of that snapshot', async () => {
  const answer = await copy('old', { source: 'c1/s' });
  expect((answer.metadata as { resources: unknown }).resources).toEqual({
    instances: ['/1.0/instances/old', '/1.0/instances/c1%2Fs'],
  });
  expect(await slice.outcome(answer)).toBe('');
  expect([(await instance('old')).config['user.a'], file('old')]).toEqual(['1', 'then']);
  expect(await slice.ok('GET', '/1.0/instances/old/snapshots')).toEqual([]);
});

test('a copy is refused if its configuration is that of the source before a restore', async () => {
  expect(await slice.outcome(await copy('mixed', { x_generation: 'earlier' }))).toContain('was restored, rebuilt, refreshed or moved');
  const { config, expanded_devices: devices } = await instance('c1');
  const elsewhere = dataVersionOf(config, { root: { type: 'disk', path: '/', pool: 'other' } });
  expect(await slice.outcome(await copy('mixed', { x_generation: elsewhere }))).toContain('or moved');
  await done(copy('mixed', { x_generation: dataVersionOf(config, devices ?? {}) }));
});

test('values in the request override those of the source', async () => {
  const devices = { root: { type: 'disk', path: '/', pool: 'other' } };
  await done(copy('mine', {}, { config: { 'user.b': 'x' }, devices, description: 'd', profiles: [], ephemeral: true, start: true }));
  expect(await instance('mine')).toMatchObject({
    config: { 'user.a': '2', 'user.b': 'x' },
    devices: { ...devices, gone: { type: 'none' } },
    description: 'd',
    profiles: [],
    ephemeral: true,
    status: 'Running',
  });
  // The copied snapshot's root disk is where its copy is.
  expect(((await slice.ok('GET', '/1.0/instances/mine/snapshots/s')) as InstanceSnapshot).devices['root']).toEqual({
    type: 'disk',
    path: '/',
    pool: 'other',
  });
  expect(existsSync(join(slice.dir, 'storage-pools/other/containers-snapshots/mine/s'))).toBe(true);
});

test('a copy can omit snapshots, get a random name, and go to another project', async () => {
  await done(copy('alone', { instance_only: true }));
  expect(await slice.ok('GET', '/1.0/instances/alone/snapshots')).toEqual([]);
  const before = (await slice.ok('GET', '/1.0/instances')) as string[];
  await done(copy('', {}));
  expect(((await slice.ok('GET', '/1.0/instances')) as string[]).length).toBe(before.length + 1);
  await slice.ok('POST', '/1.0/projects', { name: 'p', config: { 'features.profiles': 'false', 'features.images': 'false' } });
  await done(copy('c1', { project: 'default' }, {}, '?project=p'));
  expect([file('p_c1'), await slice.ok('GET', '/1.0/instances/c1/snapshots?project=p')]).toEqual([
    'now',
    ['/1.0/instances/c1/snapshots/s?project=p'],
  ]);
});

test.each([
  ['x', { source: '' }, {}, 400, 'Must specify a source instance'],
  ['x', { source: 'nope' }, {}, 404, 'Failed to fetch instance "nope" in project "default": Instance not found'],
  [
    'x',
    { source: 'c1/nope' },
    {},
    404,
    'Failed to fetch snapshot "nope" of instance "c1" in project "default": Instance_snapshot not found',
  ],
  ['c1', {}, {}, 409, 'Instance "c1" already exists'],
  ['a_b', {}, {}, 400, 'Invalid instance name: Name can only contain alphanumeric and hyphen characters'],
  ['x', {}, { config: { 'bad.key': '1' } }, 400, 'Unknown configuration key: bad.key'],
  ['x', {}, { stateful: true }, 400, 'Instance name cannot be changed during stateful copy ("c1" to "x")'],
  ['c1', { refresh: true }, {}, 400, 'An instance cannot be refreshed from itself'],
])('copying to %j from %j with %j is refused', async (name, source, more, status, error) => {
  const answer = await copy(name, source, more);
  expect([answer.status, answer.error]).toEqual([status, error]);
  expect(existsSync(join(slice.dir, 'containers', 'x'))).toBe(false);
});

test('a copy that fails halfway leaves nothing behind', async () => {
  slice.pools.failNext('createSnapshot', new Fault('internal', 'disk full'));
  expect(await slice.outcome(await copy('broken', {}))).toBe('disk full');
  expect(
    ['containers/broken', 'containers-snapshots/broken', 'storage-pools/pool/containers/broken'].map((path) =>
      existsSync(join(slice.dir, path)),
    ),
  ).toEqual([false, false, false]);
  expect(slice.local.journal.list()).toEqual([]);
  await done(copy('broken', {}));
});

test('snapshots that had their root disk from a profile have one in a copy without profiles', async () => {
  const root = { type: 'disk', path: '/', pool: 'other' };
  await done(copy('bare', {}, { profiles: [], devices: { root } }));
  const snapshot = (await slice.ok('GET', '/1.0/instances/bare/snapshots/s')) as InstanceSnapshot;
  expect(snapshot.devices).toEqual({ gone: { type: 'none' }, root });
  await done(slice.ask('PUT', '/1.0/instances/bare', { restore: 's' }));
  expect([file('bare'), (await instance('bare')).devices['root']]).toEqual(['then', root]);
});

test('a snapshot whose root disk came from a profile can be restored without that profile', async () => {
  await done(slice.ask('POST', '/1.0/instances', { name: 'bared', source: { type: 'none' } }));
  await done(slice.ask('POST', '/1.0/instances/bared/snapshots', { name: 's' }));
  const root = { type: 'disk', path: '/', pool: 'pool' };
  await slice.ok('PATCH', '/1.0/instances/bared', { profiles: [], devices: { root } });
  await done(slice.ask('PUT', '/1.0/instances/bared', { restore: 's' }));
  expect((await instance('bared')).devices).toEqual({ root });
});

test('the volume of a copied or moved VM has the room that size.state gives it', async () => {
  const devices = { root: { type: 'disk', path: '/', pool: 'pool', size: '1MiB', 'size.state': '2GiB' } };
  await done(slice.ask('POST', '/1.0/instances', { name: 'v1', type: 'virtual-machine', source: { type: 'none' }, devices }));
  const copies = jest.spyOn(slice.pools.volumes, 'copy');
  await done(copy('v2', { source: 'v1' }, { type: 'virtual-machine' }));
  await done(slice.ask('POST', '/1.0/instances/v2', { migration: true, pool: 'other' }));
  expect(copies.mock.calls.map(([pool, volume]) => [pool.name, volume.config['size.state']])).toEqual([
    ['pool', '2GiB'],
    ['other', '2GiB'],
  ]);
});

test('a refresh that waits behind the deletion of its target makes a new copy', async () => {
  await done(copy('doomed', {}));
  const id = slice.store.readNow((view) => getInstance(view, 'default', 'doomed').id);
  let release = (): void => undefined;
  const held = slice.get(InstanceRuntime).exclusive(id, 'describe', () => new Promise<void>((resolve) => (release = resolve)));
  const deletion = await slice.ask('DELETE', '/1.0/instances/doomed');
  const refresh = await copy('doomed', { refresh: true });
  release();
  await held;
  expect([await slice.outcome(deletion), await slice.outcome(refresh), file('doomed')]).toEqual(['', '', 'now']);
});
