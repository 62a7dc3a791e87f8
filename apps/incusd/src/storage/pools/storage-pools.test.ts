import { existsSync, mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, afterEach, beforeAll, describe, expect, test } from '@jest/globals';
import { Fault } from '@incus/base/fault.js';
import type { StoragePool } from '@incus/api/storage/storage-pool.js';
import { storagePoolExists } from '@incus/db/repositories/storage/storage-pools.repository.js';
import { DaemonSlice } from '../../../../../test/fixtures/daemon-slice.js';
import { PoolMounts } from './pool-mounts.js';

let slice: DaemonSlice;
beforeAll(async () => {
  slice = await DaemonSlice.start();
});
afterEach(async () => {
  for (const { name, used_by } of await slice.ok<StoragePool[]>('GET', '/1.0/storage-pools?recursion=1'))
    for (const url of [...used_by, `/1.0/storage-pools/${name}`]) await slice.ok('DELETE', url);
  slice.events.length = 0;
});
afterAll(() => slice.dispose());

const create = (name: string, config: Readonly<Record<string, string>> = {}): Promise<never> =>
  slice.ok('POST', '/1.0/storage-pools', { name, driver: 'dir', config });
const get = async (name: string): Promise<StoragePool> => slice.ok('GET', `/1.0/storage-pools/${name}`);
const folder = (name: string): string => join(slice.dir, 'storage-pools', name);

describe('a new pool', () => {
  test('has a directory, a source and no users', async () => {
    const answer = await slice.ask('POST', '/1.0/storage-pools', {
      name: 'one',
      driver: 'dir',
      description: 'd',
      config: { 'user.a': 'b' },
    });
    expect([answer.status, answer.headers.location, answer.metadata]).toEqual([201, '/1.0/storage-pools/one', null]);
    expect(await get('one')).toEqual({
      config: { source: folder('one'), 'user.a': 'b' },
      description: 'd',
      name: 'one',
      driver: 'dir',
      used_by: [],
      status: 'Created',
      locations: ['none'],
    });
    expect(existsSync(folder('one'))).toBe(true);
    expect(slice.events.at(-1)).toMatchObject({
      project: 'default',
      lifecycle: { action: 'storage-pool-created', source: '/1.0/storage-pools/one' },
    });
  });

  test('leaves nothing behind when the mount fails', async () => {
    slice.pools.failNext('mountPool', new Fault('internal', 'no such luck'));
    const answer = await slice.ask('POST', '/1.0/storage-pools', { name: 'one', driver: 'dir' });
    expect([answer.status, answer.error]).toEqual([500, 'no such luck']);
    expect((await slice.ask('GET', '/1.0/storage-pools/one')).status).toBe(404);
    expect(existsSync(folder('one'))).toBe(false);
    await create('one');
  });

  test.each([
    [{ name: '', driver: 'dir' }, 400, 'No name provided'],
    [{ name: 'a/b', driver: 'dir' }, 400, 'Storage pool names may not contain slashes'],
    [{ name: 'a b', driver: 'dir' }, 400, 'Storage name cannot contain white space'],
    [{ name: '..', driver: 'dir' }, 400, 'Invalid storage pool name ".."'],
    [{ name: 'x', driver: '' }, 400, 'No driver provided'],
    [{ name: 'x', driver: 'nothing' }, 400, 'Unknown driver'],
    [{ name: 'x', driver: 'dir', config: { foo: 'bar' } }, 400, 'Invalid option "foo"'],
  ])('is refused %j', async (post, status, error) => {
    const answer = await slice.ask('POST', '/1.0/storage-pools', post);
    expect([answer.status, answer.error]).toEqual([status, error]);
  });

  test('is created only once when two requests use the same name at the same time', async () => {
    const answers = await Promise.all([1, 2].map(() => slice.ask('POST', '/1.0/storage-pools', { name: 'one', driver: 'dir' })));
    expect(new Set(answers.map(({ status }) => status))).toEqual(new Set([201, 409]));
    expect((await slice.ask('POST', '/1.0/storage-pools', { name: 'one', driver: 'dir' })).error).toBe(
      'The storage pool already exists: The record already exists',
    );
  });
});

test('a server without pools lists none', async () => {
  expect(await slice.ok('GET', '/1.0/storage-pools')).toEqual([]);
  await create('one');
  expect(await slice.ok('GET', '/1.0/storage-pools')).toEqual(['/1.0/storage-pools/one']);
  expect(await slice.ok('GET', '/1.0/storage-pools?filter=name%20eq%20two')).toEqual([]);
  expect(await slice.ok('GET', '/1.0/storage-pools/one/buckets?recursion=1')).toEqual([]);
});

test.each([
  ['one', 'Failed getting project: Project not found'],
  ['one/buckets', 'Failed to load project "nosuch": Project not found'],
  ['one/buckets?recursion=1', 'Failed to load project "nosuch": Project not found'],
])('an unknown project is reported: %s', async (path, error) => {
  await create('one');
  const answer = await slice.ask('GET', `/1.0/storage-pools/${path}${path.includes('?') ? '&' : '?'}project=nosuch`);
  expect([answer.status, answer.error]).toEqual([404, error]);
});

describe('changing a pool', () => {
  test('merges a patch, replaces with a put, and keeps the source', async () => {
    await create('one', { 'user.a': 'b' });
    await slice.ok('PATCH', '/1.0/storage-pools/one', { config: { 'volume.size': '1GiB' } });
    expect((await get('one')).config).toEqual({ source: folder('one'), 'user.a': 'b', 'volume.size': '1GiB' });
    const moved = await slice.ask('PUT', '/1.0/storage-pools/one', { config: { source: '/elsewhere' } });
    expect([moved.status, moved.error]).toEqual([400, 'Pool source cannot be changed when not in pending state']);
    await slice.ok('PUT', '/1.0/storage-pools/one', { config: { source: folder('one') }, description: 'x' });
    expect(await get('one')).toMatchObject({ config: { source: folder('one') }, description: 'x' });
  });

  test('cannot turn it into a shared pool', async () => {
    await create('one');
    const { status, error } = await slice.ask('PATCH', '/1.0/storage-pools/one', { config: { 'dir.shared': 'true' } });
    expect([status, error]).toEqual([400, 'dir.shared cannot be changed after the creation of a pool']);
  });

  test('is refused when the ETag is stale', async () => {
    await create('one');
    const { headers } = await slice.ask('GET', '/1.0/storage-pools/one');
    await slice.ok('PATCH', '/1.0/storage-pools/one', { description: 'first' });
    const late = await slice.ask('PATCH', '/1.0/storage-pools/one', { description: 'second' }, { 'if-match': headers.etag ?? '' });
    expect(late.status).toBe(412);
  });
});

describe('removing a pool', () => {
  test('removes its directory and row, but not while it holds volumes', async () => {
    await create('one');
    await slice.ok('POST', '/1.0/storage-pools/one/volumes', { name: 'v', type: 'custom' });
    expect((await get('one')).used_by).toEqual(['/1.0/storage-pools/one/volumes/custom/v']);
    expect((await slice.ask('DELETE', '/1.0/storage-pools/one')).error).toBe('The storage pool is currently in use');
    await slice.ok('DELETE', '/1.0/storage-pools/one/volumes/custom/v');
    await slice.ok('DELETE', '/1.0/storage-pools/one');
    expect(existsSync(folder('one'))).toBe(false);
    expect(slice.actions()).toContain('storage-pool-deleted /1.0/storage-pools/one');
  });

  test('counts profiles that name it', async () => {
    await create('one');
    await slice.ok('POST', '/1.0/profiles', { name: 'p', devices: { root: { type: 'disk', path: '/', pool: 'one' } } });
    expect((await get('one')).used_by).toEqual(['/1.0/profiles/p']);
    expect((await slice.ask('DELETE', '/1.0/storage-pools/one')).status).toBe(400);
  });

  test('that failed half way keeps volumes out and can be repeated', async () => {
    await create('one');
    slice.pools.failNext('deletePool', new Fault('internal', 'device busy'));
    expect((await slice.ask('DELETE', '/1.0/storage-pools/one')).error).toBe('device busy');
    expect((await slice.ask('POST', '/1.0/storage-pools/one/volumes', { name: 'v', type: 'custom' })).status).toBe(503);
    await slice.ok('DELETE', '/1.0/storage-pools/one');
  });
});

describe('a start of the daemon', () => {
  afterEach(async () => {
    await slice.dispose();
    slice = await DaemonSlice.start();
  });

  const restart = async (prepare: () => void): Promise<void> => {
    await slice.stop();
    prepare();
    slice = await DaemonSlice.start(slice.dir);
  };

  test('removes the empty directory of a pool without a row, and keeps any that holds data', async () => {
    await create('kept');
    await restart(() => {
      mkdirSync(join(folder('halfmade'), 'containers'), { recursive: true });
      mkdirSync(join(folder('lost'), 'containers', 'c1'), { recursive: true });
      writeFileSync(join(folder('lost'), 'containers', 'c1', 'metadata.yaml'), '');
    });
    expect(existsSync(folder('halfmade'))).toBe(false);
    expect(existsSync(join(folder('lost'), 'containers', 'c1', 'metadata.yaml'))).toBe(true);
    expect((await get('kept')).status).toBe('Created');
  });

  test('removes a pool whose creation a crash interrupted, and keeps one that was finished', async () => {
    await create('kept');
    expect(slice.local.journal.list()).toEqual([]);
    for (const name of ['kept', 'never']) {
      const value = JSON.stringify({ driver: 'dir', config: { source: folder(name) } });
      slice.leaveRecord({ pool: name, project: '', name: '', type: 'pool' }, { value });
    }
    const folders = ['buckets', 'containers', 'custom', 'images', 'virtual-machines'].flatMap((name) => [name, `${name}-snapshots`]);
    await restart(() => folders.forEach((name) => mkdirSync(join(folder('never'), name), { recursive: true })));
    expect([existsSync(folder('kept')), existsSync(folder('never')), slice.local.journal.list()]).toEqual([true, false, []]);
  });

  test('continues without a pool that cannot be mounted', async () => {
    await create('one');
    await create('two');
    await slice.stop();
    const prototype = slice.pools.pools.constructor.prototype as { mount: (pool: { name: string }) => Promise<void> };
    const { mount } = prototype;
    prototype.mount = async function (pool: { name: string }) {
      if (pool.name === 'one') throw new Fault('internal', 'disk not found');
      await mount.call(this, pool);
    };
    try {
      slice = await DaemonSlice.start(slice.dir);
    } finally {
      prototype.mount = mount;
    }
    expect((await get('one')).status).toBe('Unavailable');
    expect((await slice.ask('POST', '/1.0/storage-pools/one/volumes', { name: 'v', type: 'custom' })).error).toBe(
      'Storage pool is unavailable on this server',
    );
    expect((await get('two')).status).toBe('Created');
    expect(() => slice.get(PoolMounts).usable('one')).toThrow('unavailable');
  });
});

test('drivers find the row of an ISO volume by its name on disk', async () => {
  await create('one');
  const volumes = '/1.0/storage-pools/one/volumes/custom';
  const headers = { 'content-type': 'application/octet-stream', 'x-incus-type': 'iso', 'x-incus-name': 'disc' };
  expect(await slice.outcome(await slice.ask('POST', volumes, Buffer.alloc(8192, 1), headers))).toBe('');
  await slice.ok('POST', volumes, { name: 'files.iso', type: 'custom' });
  const { spec } = slice.get(PoolMounts).usable('one');
  const contentOf = (diskName: string) => spec.storedVolume?.({ type: 'custom', diskName })?.content;
  expect(['default_disc.iso', 'default_files.iso', 'default_disc'].map(contentOf)).toEqual(['iso', 'filesystem', undefined]);
});

test('parallel requests for one pool wait for each other', async () => {
  const answers = await Promise.all([1, 2, 3].map(() => slice.ask('POST', '/1.0/storage-pools', { name: 'parallel', driver: 'dir' })));
  expect(answers.map(({ error }) => error).sort()).toEqual(['', ...Array(2).fill(storagePoolExists().message)]);
  await slice.ok('DELETE', '/1.0/storage-pools/parallel');
});
