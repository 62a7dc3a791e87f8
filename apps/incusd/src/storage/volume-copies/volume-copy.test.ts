import { existsSync, mkdirSync, readdirSync, readFileSync, renameSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, jest, test } from '@jest/globals';
import type { Instance } from '@incus/api/instances/instance.js';
import type { StorageVolume, StorageVolumeSnapshot } from '@incus/api/storage/storage-volume.js';
import { Fault } from '@incus/base/fault.js';
import { listStorageVolumes } from '@incus/db/repositories/storage/storage-volumes.repository.js';
import type { FakeStep } from '@incus/drivers/storage/fake/fake-steps.js';
import { DaemonSlice } from '../../../../../test/fixtures/daemon-slice.js';

let slice: DaemonSlice;
beforeAll(async () => {
  slice = await DaemonSlice.start();
  for (const name of ['pool', 'other']) await slice.ok('POST', '/1.0/storage-pools', { name, driver: 'dir' });
  await slice.ok('POST', '/1.0/projects', { name: 'p', config: { 'features.storage.volumes': 'true' } });
  await slice.ok('PUT', '/1.0/profiles/default', { devices: { root: { type: 'disk', path: '/', pool: 'pool' } } });
});
afterAll(() => slice.dispose());

const base = (pool: string): string => `/1.0/storage-pools/${pool}/volumes/custom`;
const place = (pool: string, ...path: string[]): string => join(slice.dir, 'storage-pools', pool, ...path);
const onDisk = (pool: string): string[] => [
  ...readdirSync(place(pool, 'custom')),
  ...readdirSync(place(pool, 'custom-snapshots')).flatMap((volume) =>
    readdirSync(place(pool, 'custom-snapshots', volume)).map((snapshot) => `${volume}/${snapshot}`),
  ),
];
const known = async (pool: string, query = ''): Promise<string[]> => {
  const volumes: StorageVolume[] = await slice.ok('GET', `${base(pool)}?recursion=1${query}`);
  return volumes.map(({ name }) => name);
};
const note = (pool: string, key: string): string => readFileSync(place(pool, key, 'note'), 'utf8');
const write = (text: string): void => writeFileSync(place('pool', 'custom', 'default_v', 'note'), text);
/** The error of a request or of the operation that it began; empty when it succeeded. */
const post = async (path: string, body: object): Promise<string> => {
  const answer = await slice.ask('POST', path, body);
  return answer.status === 202 ? slice.outcome(answer) : answer.error;
};
const copy = (pool: string, name: string, source: object, more: object = {}, query = ''): Promise<string> =>
  post(`${base(pool)}${query}`, { name, source: { type: 'copy', pool: 'pool', name: 'v', ...source }, ...more });
const take = async (name: string): Promise<void> => {
  expect(await slice.outcome(await slice.ask('POST', `${base('pool')}/v/snapshots`, { name }))).toBe('');
};

beforeEach(async () => {
  await slice.ok('POST', base('pool'), { name: 'v', config: { 'user.a': 's0' }, description: 'said' });
  write('first');
  await take('s0');
  await slice.ok('PATCH', `${base('pool')}/v`, { config: { 'user.a': 'now' } });
  write('second');
});
afterEach(async () => {
  for (const pool of ['pool', 'other']) {
    const volumes: StorageVolume[] = await slice.ok('GET', `${base(pool)}?recursion=1&all-projects=true&filter=snapshot%20eq%20false`);
    for (const { name, project } of volumes) await slice.ok('DELETE', `${base(pool)}/${name}?project=${project}`);
    expect(onDisk(pool)).toEqual([]);
  }
  expect(slice.local.journal.list()).toEqual([]);
});

describe('a copy', () => {
  test.each([
    ['pool', ''],
    ['other', ''],
    ['pool', '?project=p'],
  ])('to %s%s has content, configuration and snapshots of its source', async (pool, query) => {
    expect(await copy(pool, 'w', { project: 'default' }, {}, query)).toBe('');
    const volume: StorageVolume = await slice.ok('GET', `${base(pool)}/w${query}`);
    expect(volume).toMatchObject({ config: { 'user.a': 'now' }, description: 'said', content_type: 'filesystem' });
    const snapshot: StorageVolumeSnapshot = await slice.ok('GET', `${base(pool)}/w/snapshots/s0${query}`);
    expect(snapshot.config).toEqual({ 'user.a': 's0' });
    const key = `${query === '' ? 'default' : 'p'}_w`;
    expect([note(pool, `custom/${key}`), note(pool, `custom-snapshots/${key}/s0`)]).toEqual(['second', 'first']);
  });

  test('is of the volume alone when asked to be, or of a snapshot', async () => {
    expect(await copy('other', 'w', { volume_only: true })).toBe('');
    expect(await known('other')).toEqual(['w']);
    expect(await copy('other', 'x', { name: 'v/s0' })).toBe('');
    expect(((await slice.ok('GET', `${base('other')}/x`)) as StorageVolume).config).toEqual({ 'user.a': 's0' });
    expect(note('other', 'custom/default_x')).toBe('first');
  });

  test.each([
    [{ name: 'nope' }, {}, 'Storage pool volume not found'],
    [{ name: 'v/nope' }, {}, 'Storage pool volume not found'],
    [{ pool: 'nope' }, {}, 'Storage pool not found'],
    [{ project: 'nope' }, {}, 'Project not found'],
    [{}, { name: 'v' }, 'Volume by that name already exists'],
    [{}, { config: { odd: 'x' } }, 'Invalid option for volume "w" option "odd"'],
  ])('is refused %j %j', async (source, more, error) => {
    expect(await copy('pool', 'w', source, more)).toBe(error);
    expect(await known('pool')).toEqual(['v', 'v/s0']);
  });

  test.each<FakeStep>(['createVolumeFromCopy', 'createSnapshot'])('leaves nothing when %s fails', async (step) => {
    slice.pools.failNext(step, new Fault('internal', 'disk full'));
    expect(await copy('other', 'w', {})).toBe('disk full');
    expect([await known('other'), onDisk('other'), slice.local.journal.list()]).toEqual([[], [], []]);
  });

  test('that could not be undone is finished by the next start', async () => {
    slice.pools.failNext('createSnapshot', new Fault('internal', 'disk full'));
    slice.pools.failNext('deleteVolume', new Fault('internal', 'busy'));
    expect(await copy('other', 'w', {})).toBe('disk full. Could not undo all of it: remove the volume: busy');
    expect(onDisk('other')).toEqual(['default_w']);
    await slice.stop();
    slice = await DaemonSlice.start(slice.dir);
    expect([onDisk('other'), slice.local.journal.list()]).toEqual([[], []]);
  });
});

describe('a refresh', () => {
  const refresh = (source: object = {}): Promise<string> => copy('other', 'w', { refresh: true, ...source });

  test('makes the target equal to the source', async () => {
    expect(await refresh()).toBe('');
    write('third');
    expect(await slice.outcome(await slice.ask('DELETE', `${base('pool')}/v/snapshots/s0`))).toBe('');
    await take('s1');
    expect(await copy('other', 'w', {})).toBe('Volume by that name already exists');
    expect(await refresh()).toBe('');
    expect([await known('other'), note('other', 'custom/default_w')]).toEqual([['w', 'w/s1'], 'third']);
  });

  test('leaves out older snapshots when asked to', async () => {
    await take('s1');
    expect(await refresh()).toBe('');
    expect(await slice.outcome(await slice.ask('DELETE', `${base('other')}/w/snapshots/s0`))).toBe('');
    expect(await refresh({ refresh_exclude_older: true })).toBe('');
    expect(await known('other')).toEqual(['w', 'w/s1']);
    expect(await refresh()).toBe('');
    expect(await known('other')).toEqual(['w', 'w/s0', 'w/s1']);
  });

  test('that fails leaves the target as it was', async () => {
    expect(await refresh()).toBe('');
    write('third');
    slice.pools.failNext('replaceVolume', new Fault('internal', 'disk full'));
    expect(await refresh()).toBe('disk full');
    expect(note('other', 'custom/default_w')).toBe('second');
    await take('s1');
    slice.pools.failNext('createSnapshot', new Fault('internal', 'disk full'));
    expect(await refresh()).toBe('disk full');
    expect([await known('other'), onDisk('other')]).toEqual([
      ['w', 'w/s0'],
      ['default_w', 'default_w/s0'],
    ]);
  });
});

describe('a move', () => {
  const move = (to: object, query = ''): Promise<string> => post(`${base('pool')}/v${query}`, { name: 'v', ...to });

  test.each([
    [{ pool: 'other' }, 'other', 'default'],
    [{ project: 'p' }, 'pool', 'p'],
    [{ project: 'p', pool: 'other', name: 'n' }, 'other', 'p'],
    [{ name: 'n' }, 'pool', 'default'],
  ])('to %j takes snapshots and backups along', async (to, pool, project) => {
    expect(await post(`${base('pool')}/v/backups`, { name: 'b' })).toBe('');
    expect(await move(to)).toBe('');
    const name = 'name' in to ? to.name : 'v';
    expect(await known(pool, `&project=${project}`)).toEqual([name, `${name}/s0`]);
    expect([...onDisk('pool'), ...onDisk('other')]).toEqual([`${project}_${name}`, `${project}_${name}/s0`]);
    expect(note(pool, `custom/${project}_${name}`)).toBe('second');
    await slice.ok('GET', `${base(pool)}/${name}/backups/b?project=${project}`);
    expect(existsSync(join(slice.dir, 'backups', 'custom', pool, `${project}_${name}`, 'b'))).toBe(true);
  });

  test('updates the devices that use the volume', async () => {
    const instance = { name: 'c', source: { type: 'none' }, devices: { d: { type: 'disk', pool: 'pool', source: 'v', path: '/d' } } };
    expect(await post('/1.0/instances', instance)).toBe('');
    expect(await move({ pool: 'other', name: 'n' })).toBe('');
    const { devices }: Instance = await slice.ok('GET', '/1.0/instances/c');
    expect(devices['d']).toMatchObject({ pool: 'other', source: 'n' });
    expect(await slice.outcome(await slice.ask('DELETE', '/1.0/instances/c'))).toBe('');
  });

  test.each([
    [{ pool: 'nope' }, 'Storage pool not found'],
    [{ project: 'default' }, 'Project and target project are the same'],
    [{ project: 'nope' }, 'Failed to load project "nope": Project not found'],
    [{}, 'Volume by that name already exists'],
  ])('is refused %j', async (to, error) => {
    expect(await move(to)).toBe(error);
  });

  test.each<[FakeStep, object]>([
    ['createVolumeFromCopy', { pool: 'other' }],
    ['createSnapshot', { pool: 'other' }],
    ['renameVolume', { project: 'p' }],
    ['renameVolume', { name: 'n' }],
  ])('that fails at %s to %j leaves everything where it was', async (step, to) => {
    expect(await post(`${base('pool')}/v/backups`, { name: 'b' })).toBe('');
    slice.pools.failNext(step, new Fault('internal', 'disk full'));
    expect(await move(to)).toBe('disk full');
    expect([await known('pool'), onDisk('pool'), onDisk('other')]).toEqual([['v', 'v/s0'], ['default_v', 'default_v/s0'], []]);
    expect(existsSync(join(slice.dir, 'backups', 'custom', 'pool', 'default_v', 'b'))).toBe(true);
  });

  test('that could not remove the former volume leaves that to the next start', async () => {
    slice.pools.failNext('deleteVolume', new Fault('internal', 'busy'));
    expect(await move({ pool: 'other' })).toBe('The change is saved, and the server keeps trying to clean up after it: busy');
    expect([await known('pool'), onDisk('pool')]).toEqual([[], ['default_v']]);
    await slice.stop();
    slice = await DaemonSlice.start(slice.dir);
    expect([onDisk('pool'), await known('other'), slice.local.journal.list()]).toEqual([[], ['v', 'v/s0'], []]);
  });

  test.each([
    ['took effect', 'other', 'pool'],
    ['was lost', 'pool', 'other'],
  ])('keeps the data when its commit goes unanswered and %s', async (_outcome, home, away) => {
    const commit = slice.store.transaction.bind(slice.store);
    const silence = new Fault('unknown-outcome', 'no answer');
    const unanswered = jest.spyOn(slice.store, 'transaction').mockImplementation(async (work) => {
      // The daemon's background work has transactions too.
      const { result, isMove } = await commit(async (tx) => {
        const done = { result: await work(tx), isMove: listStorageVolumes(tx, 'other').length > 0 };
        if (done.isMove) unanswered.mockRestore();
        if (done.isMove && home === 'pool') throw silence;
        return done;
      });
      if (isMove) throw silence;
      return result;
    });
    expect(await move({ pool: 'other' })).toBe('no answer');
    await slice.stop();
    slice = await DaemonSlice.start(slice.dir);
    expect([await known(home), onDisk(home), onDisk(away)]).toEqual([['v', 'v/s0'], ['default_v', 'default_v/s0'], []]);
    expect(note(home, 'custom/default_v')).toBe('second');
  });

  test.each([true, false])('that a crash interrupted is undone or finished: renamed on disk %p', async (wasRenamed) => {
    const value = JSON.stringify({ pool: 'pool', project: 'p', name: 'v', contentType: 'filesystem' });
    slice.leaveRecord({ pool: 'pool', project: 'default', name: 'v', type: 'custom' }, { kind: 'rename', value });
    await slice.stop();
    if (wasRenamed) renameSync(place('pool', 'custom', 'default_v'), place('pool', 'custom', 'p_v'));
    slice = await DaemonSlice.start(slice.dir);
    expect([onDisk('pool'), slice.local.journal.list()]).toEqual([['default_v', 'default_v/s0'], []]);
  });
});

describe('a disk', () => {
  const create = (config: object): Promise<string> => post(base('pool'), { name: 'disk', content_type: 'block', config });
  const size = (): number => statSync(place('pool', 'custom', 'default_disk', 'root.img')).size;

  test('is a file of the configured size, and can only grow', async () => {
    expect(await create({ size: '1MiB' })).toBe('');
    expect(size()).toBe(1024 ** 2);
    await slice.ok('PATCH', `${base('pool')}/disk`, { config: { size: '2MiB' } });
    expect(size()).toBe(2 * 1024 ** 2);
    expect((await slice.ask('PATCH', `${base('pool')}/disk`, { config: { size: '1MiB' } })).error).toBe('Block volumes cannot be shrunk');
    expect(await copy('other', 'disk', { name: 'disk' })).toBe('');
    expect(((await slice.ok('GET', `${base('other')}/disk`)) as StorageVolume).content_type).toBe('block');
  });

  test.each([
    [{ 'security.shifted': 'true' }, 'Invalid option for volume "disk" option "security.shifted"'],
    [{ 'block.filesystem': 'btrfs' }, 'Invalid option for volume "disk" option "block.filesystem"'],
  ])('is refused %j', async (config, error) => {
    expect(await create(config)).toBe(error);
  });

  test('cannot be attached to a container', async () => {
    expect(await create({ size: '1MiB' })).toBe('');
    const devices = { d: { type: 'disk', pool: 'pool', source: 'disk', path: '/d' } };
    expect(await post('/1.0/instances', { name: 'c', source: { type: 'none' }, devices })).toContain(
      'Custom block volumes cannot be used on containers',
    );
  });

  test('leaves nothing behind when its creation fails', async () => {
    mkdirSync(place('pool', 'custom', 'default_disk'));
    expect(await create({ size: '1MiB' })).toContain('already exists');
    expect(await known('pool')).toEqual(['v', 'v/s0']);
    await slice.stop();
    slice = await DaemonSlice.start(slice.dir);
    expect(existsSync(place('pool', 'custom', 'default_disk'))).toBe(true);
    renameSync(place('pool', 'custom', 'default_disk'), join(slice.dir, 'gone'));
  });
});
