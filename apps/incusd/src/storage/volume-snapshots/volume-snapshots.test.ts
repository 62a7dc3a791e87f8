import { existsSync, mkdirSync, readdirSync, readFileSync, renameSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import type { StorageVolume, StorageVolumeSnapshot } from '@incus/api/storage/storage-volume.js';
import { Fault } from '@incus/base/fault.js';
import { DaemonSlice } from '../../../../../test/fixtures/daemon-slice.js';

let slice: DaemonSlice;
beforeAll(async () => {
  slice = await DaemonSlice.start();
  await slice.ok('POST', '/1.0/storage-pools', { name: 'pool', driver: 'dir' });
});
afterAll(() => slice.dispose());

const BASE = '/1.0/storage-pools/pool/volumes/custom';
const snapshotsOf = (volume: string): string => `${BASE}/${volume}/snapshots`;
const create = (name: string, config: Readonly<Record<string, string>> = {}): Promise<never> =>
  slice.ok('POST', '/1.0/storage-pools/pool/volumes', { name, type: 'custom', config });
const take = async (volume: string, post: object = {}): Promise<string> => {
  const error = await slice.outcome(await slice.ask('POST', snapshotsOf(volume), post));
  return error;
};
const names = async (volume: string): Promise<string[]> => {
  const snapshots: StorageVolumeSnapshot[] = await slice.ok('GET', `${snapshotsOf(volume)}?recursion=1`);
  return snapshots.map(({ name }) => name);
};
const contentPath = (volume: string, ...file: string[]): string =>
  join(slice.dir, 'storage-pools', 'pool', 'custom', `default_${volume}`, ...file);
const onDisk = (volume: string): string[] => {
  const folder = join(slice.dir, 'storage-pools', 'pool', 'custom-snapshots', `default_${volume}`);
  return existsSync(folder) ? readdirSync(folder).sort() : [];
};

describe('a snapshot', () => {
  test('copies the configuration and expiry of its volume, and gets a numbered name if none is given', async () => {
    await create('v1', { 'snapshots.expiry': '1d', 'user.a': 'b' });
    expect(await take('v1')).toBe('');
    expect(await take('v1', { name: 'own', expires_at: '2100-01-01T10:00:00-05:00' })).toBe('');
    expect(await names('v1')).toEqual(['v1/snap0', 'v1/own']);
    expect(onDisk('v1')).toEqual(['own', 'snap0']);
    const first: StorageVolumeSnapshot = await slice.ok('GET', `${snapshotsOf('v1')}/snap0`);
    expect(first).toMatchObject({ name: 'snap0', content_type: 'filesystem', config: { 'snapshots.expiry': '1d', 'user.a': 'b' } });
    expect(Date.parse(first.expires_at ?? '') - Date.parse(first.created_at)).toBeGreaterThan(23 * 3600 * 1000);
    const second: StorageVolumeSnapshot = await slice.ok('GET', `${snapshotsOf('v1')}/own`);
    expect(second.expires_at).toBe('2100-01-01T10:00:00-05:00');
    expect(slice.actions()).toContain('storage-volume-snapshot-created /1.0/storage-pools/pool/volumes/custom/v1/snapshots/own');
  });

  test('is listed among the volumes', async () => {
    const links: string[] = await slice.ok('GET', BASE);
    expect(links).toEqual([`${BASE}/v1`, `${BASE}/v1/snapshots/own`, `${BASE}/v1/snapshots/snap0`]);
    const volumes: StorageVolume[] = await slice.ok('GET', `${BASE}?recursion=1&filter=snapshot%20eq%20true`);
    expect(volumes.map(({ name, type, used_by }) => [name, type, used_by])).toEqual([
      ['v1/own', 'custom', []],
      ['v1/snap0', 'custom', []],
    ]);
    expect((await slice.ok('GET', `${BASE}/v1%2Fsnap0`)) as StorageVolume).toMatchObject({ name: 'v1/snap0', type: 'custom' });
  });

  test.each([
    [{ name: 'own' }, 409, 'Snapshot "own" already in use'],
    [{ name: 'a b' }, 400, 'Storage name cannot contain white space'],
    [{ name: 'a/b' }, 400, 'Storage name cannot contain "/"'],
    [{ name: '..' }, 400, 'Invalid snapshot name ".."'],
  ])('is refused %j', async (post, status, error) => {
    const answer = await slice.ask('POST', snapshotsOf('v1'), post);
    expect([answer.status, answer.error]).toEqual([status, error]);
  });

  test('leaves nothing when the copy fails', async () => {
    slice.pools.failNext('createSnapshot', new Fault('internal', 'disk full'));
    expect(await take('v1', { name: 'broken' })).toBe('disk full');
    expect([await names('v1'), slice.local.journal.list()]).toEqual([['v1/snap0', 'v1/own'], []]);
  });

  test('is renamed, described and deleted', async () => {
    await create('v2');
    expect(await take('v2', { name: 'a' })).toBe('');
    await slice.ok('PATCH', `${snapshotsOf('v2')}/a`, { description: 'said', expires_at: '2100-01-01T00:00:00Z' });
    await slice.ok('PATCH', `${snapshotsOf('v2')}/a`, { description: 'more' });
    expect(await slice.outcome(await slice.ask('POST', `${snapshotsOf('v2')}/a`, { name: 'b' }))).toBe('');
    expect((await slice.ok('GET', `${snapshotsOf('v2')}/b`)) as StorageVolumeSnapshot).toMatchObject({
      description: 'more',
      expires_at: '2100-01-01T00:00:00Z',
    });
    await slice.ok('PUT', `${snapshotsOf('v2')}/b`, { description: '' });
    expect(((await slice.ok('GET', `${snapshotsOf('v2')}/b`)) as StorageVolumeSnapshot).expires_at).toBe('0001-01-01T00:00:00Z');
    expect(onDisk('v2')).toEqual(['b']);
    expect(await slice.outcome(await slice.ask('DELETE', `${snapshotsOf('v2')}/b`))).toBe('');
    expect([onDisk('v2'), await names('v2')]).toEqual([[], []]);
    expect((await slice.ask('DELETE', `${snapshotsOf('v2')}/b`)).status).toBe(404);
  });

  test('is renamed and deleted with its volume', async () => {
    await create('v3');
    await take('v3');
    await slice.ok('POST', `${BASE}/v3`, { name: 'v4' });
    expect([onDisk('v3'), onDisk('v4'), await names('v4')]).toEqual([[], ['snap0'], ['v4/snap0']]);
    await slice.ok('DELETE', `${BASE}/v4`);
    expect(onDisk('v4')).toEqual([]);
  });
});

test('restoring brings the content back and leaves the configuration alone unless there is one', async () => {
  await create('r', { 'user.a': '1' });
  writeFileSync(contentPath('r', 'file'), 'before');
  await take('r');
  writeFileSync(contentPath('r', 'file'), 'after');
  await slice.ok('PATCH', `${BASE}/r`, { config: { 'user.a': '2' } });
  expect((await slice.ask('PUT', `${BASE}/r`, { restore: 'nope' })).error).toBe('Snapshot not found');
  await slice.ok('PUT', `${BASE}/r`, { restore: 'snap0' });
  expect(readFileSync(contentPath('r', 'file'), 'utf8')).toBe('before');
  expect(((await slice.ok('GET', `${BASE}/r`)) as StorageVolume).config).toEqual({ 'user.a': '2' });
  expect(slice.actions()).toContain('storage-volume-restored /1.0/storage-pools/pool/volumes/custom/r');
  await slice.ok('PUT', `${BASE}/r`, { restore: 'snap0', config: { 'user.a': '3' } });
  expect(((await slice.ok('GET', `${BASE}/r`)) as StorageVolume).config).toEqual({ 'user.a': '3' });
});

test('the next start finishes what a crash interrupted', async () => {
  await create('c');
  await take('c', { name: 'kept' });
  await take('c', { name: 'renamed' });
  const volume = { pool: 'pool', project: 'default', name: 'c', type: 'custom' };
  slice.leaveRecord(volume, { snapshot: 'kept' });
  slice.leaveRecord(volume, { snapshot: 'half' });
  slice.leaveRecord(volume, { kind: 'rename', snapshot: 'renamed', value: 'new' });
  slice.leaveRecord(volume, { kind: 'restore' });
  await slice.stop();
  const folder = join(slice.dir, 'storage-pools', 'pool', 'custom-snapshots', 'default_c');
  mkdirSync(join(folder, 'half'));
  renameSync(join(folder, 'renamed'), join(folder, 'new'));
  slice = await DaemonSlice.start(slice.dir);
  expect([onDisk('c'), slice.local.journal.list()]).toEqual([['kept', 'renamed'], []]);
});
