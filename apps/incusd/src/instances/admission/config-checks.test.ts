import { afterAll, beforeAll, expect, test } from '@jest/globals';
import type { Instance } from '@incus/api/instances/instance.js';
import { type Answer, DaemonSlice } from '../../../../../test/fixtures/daemon-slice.js';

/** `storage volume attach POOL VOLUME INSTANCE /data` of a 7.0 client creates this device. */
const PATH_AS_NAME = { '/data': { type: 'disk', pool: 'pool', source: 'data' } };
const NO_PATH = { data: { type: 'disk', pool: 'pool', source: 'data' } };
const GOOD = { data: { type: 'disk', pool: 'pool', source: 'data', path: '/data' } };
const SLASH = 'Name contains invalid character "/"';
const PATH = 'Custom filesystem volumes require a path to be defined';

let slice: DaemonSlice;
beforeAll(async () => {
  slice = await DaemonSlice.start();
  for (const name of ['pool', 'other']) await slice.ok('POST', '/1.0/storage-pools', { name, driver: 'dir' });
  await slice.ok('PUT', '/1.0/profiles/default', { devices: { root: { type: 'disk', path: '/', pool: 'pool' } } });
  await slice.ok('POST', '/1.0/profiles', { name: 'data' });
  await slice.ok('POST', '/1.0/storage-pools/pool/volumes/custom', { name: 'data' });
  expect(await result(slice.ask('POST', '/1.0/instances', { name: 'c1', source: { type: 'none' } }))).toBe('');
});
afterAll(() => slice.dispose());

/** The error of a request or of its operation; empty on success. */
async function result(answered: Promise<Answer>): Promise<string> {
  const answer = await answered;
  return answer.status === 202 ? slice.outcome(answer) : answer.error;
}

const WAYS: Readonly<Record<string, (devices: object) => Promise<Answer>>> = {
  'a new instance': (devices) => slice.ask('POST', '/1.0/instances', { name: 'new', source: { type: 'none' }, devices }),
  'a copy': (devices) => slice.ask('POST', '/1.0/instances', { name: 'new', source: { type: 'copy', source: 'c1' }, devices }),
  'a changed instance': async (devices) => {
    const { config } = (await slice.ok('GET', '/1.0/instances/c1')) as Instance;
    return slice.ask('PUT', '/1.0/instances/c1', { config, profiles: ['default'], devices });
  },
  'an instance with a device more': (devices) => slice.ask('PATCH', '/1.0/instances/c1', { devices }),
  'a move': (devices) => slice.ask('POST', '/1.0/instances/c1', { name: 'c1', migration: true, pool: 'other', Devices: devices }),
};

test.each(Object.keys(WAYS))('%s is refused with a path as a device name, or with a volume that has no path', async (way) => {
  expect(await result(WAYS[way]!(PATH_AS_NAME))).toContain(SLASH);
  expect(await result(WAYS[way]!(NO_PATH))).toContain(PATH);
  expect(await slice.ok('GET', '/1.0/instances')).toEqual(['/1.0/instances/c1']);
  expect(((await slice.ok('GET', '/1.0/instances/c1')) as Instance).devices).toEqual({});
});

test('a profile refuses a path as a device name, and needs a volume path only if a container uses it', async () => {
  expect(await result(slice.ask('POST', '/1.0/profiles', { name: 'new', devices: PATH_AS_NAME }))).toContain(SLASH);
  expect(await result(slice.ask('PATCH', '/1.0/profiles/data', { devices: PATH_AS_NAME }))).toContain(SLASH);
  // A virtual machine would get it as a disk.
  await slice.ok('PUT', '/1.0/profiles/data', { devices: NO_PATH });
  expect(await result(slice.ask('PATCH', '/1.0/instances/c1', { profiles: ['default', 'data'] }))).toContain(PATH);
  await slice.ok('PUT', '/1.0/profiles/data', { devices: GOOD });
  expect(await result(slice.ask('PATCH', '/1.0/instances/c1', { profiles: ['default', 'data'] }))).toBe('');
  expect(await result(slice.ask('PUT', '/1.0/profiles/data', { devices: NO_PATH }))).toContain(PATH);
  expect(await result(slice.ask('PATCH', '/1.0/instances/c1', { profiles: ['default'] }))).toBe('');
});

test('a stored device name with a slash stays usable when its instance is copied or moved', async () => {
  expect(await result(slice.ask('PATCH', '/1.0/instances/c1', { devices: GOOD }))).toBe('');
  await slice.store.transaction(async (tx) => tx.run(`UPDATE instances_devices SET name = 'old/data' WHERE name = 'data'`));
  expect(await result(slice.ask('PATCH', '/1.0/instances/c1', { config: { 'user.a': 'b' } }))).toBe('');
  expect(await result(slice.ask('POST', '/1.0/instances', { name: 'c2', source: { type: 'copy', source: 'c1' } }))).toBe('');
  for (const name of ['c1', 'c2'])
    expect(((await slice.ok('GET', `/1.0/instances/${name}`)) as Instance).devices).toEqual({ 'old/data': GOOD.data });
  expect(await result(slice.ask('PATCH', '/1.0/instances/c1', { devices: PATH_AS_NAME }))).toContain(SLASH);
});

test('stored volumes without a path are not mounted over the root, and can be corrected one at a time', async () => {
  await slice.store.transaction(async (tx) => tx.run(`DELETE FROM instances_devices_config WHERE key = 'path' AND value = '/data'`));
  const path = { devices: { 'old/data': GOOD.data } };
  await slice.ok('PUT', '/1.0/profiles/data', { devices: NO_PATH });
  const query = `INSERT INTO instances_profiles (id, instance_id, profile_id, apply_order)
    SELECT 1000, i.id, p.id, 9 FROM instances i, profiles p WHERE i.name = 'c1' AND p.name = 'data'`;
  await slice.store.transaction(async (tx) => tx.run(query));
  const started = (): Promise<string> => result(slice.ask('PUT', '/1.0/instances/c1/state', { action: 'start' }));
  expect(await started()).toContain('"path" is missing. Set it, or remove the device');
  expect(await result(slice.ask('PATCH', '/1.0/instances/c1', path))).toBe('');
  expect(await started()).toBe('Failed to start device "data": "path" is missing. Set it, or remove the device');
  expect(await result(slice.ask('PATCH', '/1.0/instances/c1', { profiles: ['default'] }))).toBe('');
  expect(await result(slice.ask('POST', '/1.0/instances', { name: 'c3', source: { type: 'copy', source: 'c2' } }))).toBe('');
  expect(await result(slice.ask('PUT', '/1.0/instances/c3/state', { action: 'start' }))).toContain('"path" is missing');
});
