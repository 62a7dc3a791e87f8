import { existsSync, mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import { Fault } from '@incus/base/fault.js';
import type { Profile } from '@incus/api/projects/profile.js';
import type { StorageVolume } from '@incus/api/storage/storage-volume.js';
import { DaemonSlice } from '../../../../../test/fixtures/daemon-slice.js';

let slice: DaemonSlice;
beforeAll(async () => {
  slice = await DaemonSlice.start();
  await slice.ok('POST', '/1.0/storage-pools', {
    name: 'pool',
    driver: 'dir',
    config: { 'volume.size': '1GiB', 'volume.security.shared': 'true' },
  });
});
afterAll(() => slice.dispose());

const BASE = '/1.0/storage-pools/pool/volumes';
const create = (name: string, config: Readonly<Record<string, string>> = {}, query = ''): Promise<never> =>
  slice.ok('POST', `${BASE}${query}`, { name, type: 'custom', config });
const get = async (name: string, query = ''): Promise<StorageVolume> => slice.ok('GET', `${BASE}/custom/${name}${query}`);
const onDisk = (name: string): boolean => existsSync(join(slice.dir, 'storage-pools', 'pool', 'custom', name));

describe('a new volume', () => {
  test('is stored under its project and takes the presets of the pool', async () => {
    const answer = await slice.ask('POST', BASE, { name: 'v1', type: 'custom', description: 'd', config: { 'user.a': 'b' } });
    expect([answer.status, answer.metadata]).toEqual([200, {}]);
    expect(await get('v1')).toMatchObject({
      config: { size: '1GiB', 'user.a': 'b' },
      description: 'd',
      name: 'v1',
      type: 'custom',
      used_by: [],
      location: 'none',
      content_type: 'filesystem',
      project: 'default',
    });
    expect(onDisk('default_v1')).toBe(true);
    expect(slice.actions()).toContain('storage-volume-created /1.0/storage-pools/pool/volumes/custom/v1');
    expect(await slice.ok('GET', `${BASE}/custom/v1/state`)).toEqual({ usage: null });
  });

  test.each([
    [{ name: '' }, 400, 'No name provided'],
    [{ name: 'a/b' }, 400, 'Storage volume names may not contain slashes'],
    [{ name: '..' }, 400, 'Invalid storage volume name ".."'],
    [{ name: 'x', type: 'container' }, 400, 'Currently not allowed to create storage volumes of type "container"'],
    [{ name: 'x', content_type: 'odd' }, 400, 'Invalid volume content type name'],
    [{ name: 'x', content_type: 'iso' }, 500, 'Size cannot be zero'],
    [{ name: 'x', source: { type: 'copy', name: 'nope', pool: 'pool' } }, 404, 'Storage pool volume not found'],
    [{ name: 'x', source: { type: 'migration' } }, 501, "Mode '' not implemented"],
    [
      { name: 'x', source: { type: 'migration', mode: 'pull' } },
      500,
      'Expected "control" connection secret missing from migration request',
    ],
    [{ name: 'x', source: { type: 'odd' } }, 400, 'Unknown source type "odd"'],
    [{ name: 'x', config: { foo: 'b' } }, 400, 'Invalid option for volume "x" option "foo"'],
    [{ name: 'v1' }, 409, 'Volume by that name already exists'],
  ])('is refused %j', async (post, status, error) => {
    const answer = await slice.ask('POST', BASE, { type: 'custom', ...post });
    expect([answer.status, answer.error]).toEqual([status, error]);
    expect(onDisk('default_x')).toBe(false);
  });

  test('leaves no row and no directory when either fails', async () => {
    slice.pools.failNext('createVolume', new Fault('internal', 'disk full'));
    expect((await slice.ask('POST', BASE, { name: 'broken', type: 'custom' })).error).toBe('disk full');
    expect((await slice.ask('GET', `${BASE}/custom/broken`)).status).toBe(404);
    await create('broken');
    await slice.ok('DELETE', `${BASE}/custom/broken`);
  });

  test('from an upload needs a name', async () => {
    const iso = await slice.ask(
      'POST',
      `${BASE}/custom`,
      { junk: true },
      { 'content-type': 'application/octet-stream', 'x-incus-type': 'iso' },
    );
    expect([iso.status, iso.error]).toEqual([400, 'Missing volume name']);
  });
});

describe('projects', () => {
  test('have their own volumes, or use the default project’s', async () => {
    await slice.ok('POST', '/1.0/projects', { name: 'own' });
    await slice.ok('POST', '/1.0/projects', { name: 'guest', config: { 'features.storage.volumes': 'false' } });
    await create('shared', {}, '?project=guest');
    await create('shared', {}, '?project=own');
    expect((await get('shared', '?project=guest')).project).toBe('default');
    expect((await get('shared', '?project=own')).project).toBe('own');
    expect([onDisk('default_shared'), onDisk('own_shared')]).toEqual([true, true]);
    const list: string[] = await slice.ok('GET', `${BASE}/custom?project=own`);
    expect(list).toEqual([`${BASE}/custom/shared?project=own`]);
    const all: string[] = await slice.ok('GET', `${BASE}/custom?all-projects=true&filter=name%20eq%20shared`);
    expect(all).toEqual([`${BASE}/custom/shared`, `${BASE}/custom/shared?project=own`]);
    expect((await slice.ask('GET', `${BASE}?project=nowhere`)).status).toBe(404);
  });
});

describe('a volume that a profile attaches', () => {
  test('follows a rename and is not deleted', async () => {
    await create('attached');
    const device = { type: 'disk', pool: 'pool', source: 'attached', path: '/mnt' };
    await slice.ok('POST', '/1.0/profiles', {
      name: 'user',
      devices: { data: device, other: { type: 'disk', source: '/tmp', path: '/x' } },
    });
    expect((await get('attached')).used_by).toEqual(['/1.0/profiles/user']);
    expect((await slice.ask('DELETE', `${BASE}/custom/attached`)).error).toBe('The storage volume is still in use');
    const renamed = await slice.ask('POST', `${BASE}/custom/attached`, { name: 'renamed' });
    expect([renamed.status, renamed.headers.location]).toEqual([201, `${BASE}/custom/renamed`]);
    const profile: Profile = await slice.ok('GET', '/1.0/profiles/user');
    expect(profile.devices).toEqual({ data: { ...device, source: 'renamed' }, other: { type: 'disk', source: '/tmp', path: '/x' } });
    expect([onDisk('default_attached'), onDisk('default_renamed')]).toEqual([false, true]);
  });

  test('is renamed back when the new name is taken', async () => {
    await create('a');
    await create('b');
    expect((await slice.ask('POST', `${BASE}/custom/a`, { name: 'b' })).error).toBe('Volume by that name already exists');
    expect([onDisk('default_a'), onDisk('default_b')]).toEqual([true, true]);
  });
});

test('changes are checked and announced', async () => {
  await create('changing');
  await slice.ok('PATCH', `${BASE}/custom/changing`, { config: { 'user.x': 'y' } });
  expect((await get('changing')).config).toEqual({ size: '1GiB', 'user.x': 'y' });
  await slice.ok('PUT', `${BASE}/custom/changing`, { config: { size: '2GiB' }, description: 'bigger' });
  expect(await get('changing')).toMatchObject({ config: { size: '2GiB' }, description: 'bigger' });
  expect((await slice.ask('PUT', `${BASE}/custom/changing`, { config: { size: 'huge' } })).status).toBe(400);
  expect((await slice.ask('PUT', `${BASE}/custom/changing`, { restore: 'snap0' })).status).toBe(404);
  expect(slice.actions()).toContain('storage-volume-updated /1.0/storage-pools/pool/volumes/custom/changing');
});

test('the error for a missing volume names it', async () => {
  expect((await slice.ask('GET', `${BASE}/custom/nothing`)).error).toBe('Storage pool volume not found');
  expect((await slice.ask('GET', `${BASE}/odd/nothing`)).error).toBe('Invalid storage volume type name');
  expect((await slice.ask('GET', '/1.0/storage-pools/nowhere/volumes')).error).toBe('Storage pool not found');
  expect((await slice.ask('GET', `${BASE}/custom/nothing/state`)).error).toBe(
    'Storage volume "nothing" in project "default" of type "custom" does not exist on pool "pool": Storage volume not found',
  );
});

test('the next start removes a directory that a crash left without a row, and only that', async () => {
  await create('whole');
  slice.leaveRecord({ pool: 'pool', project: 'default', name: 'half', type: 'custom' });
  slice.leaveRecord({ pool: 'pool', project: 'default', name: 'whole', type: 'custom' });
  await slice.stop();
  const custom = join(slice.dir, 'storage-pools', 'pool', 'custom');
  mkdirSync(join(custom, 'default_half'));
  mkdirSync(join(custom, 'default_unknown'));
  slice = await DaemonSlice.start(slice.dir);
  expect([onDisk('default_half'), onDisk('default_whole'), onDisk('default_unknown')]).toEqual([false, true, true]);
  expect(slice.local.journal.list()).toEqual([]);
});
