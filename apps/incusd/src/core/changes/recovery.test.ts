import { existsSync, mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, afterEach, beforeAll, expect, jest, test } from '@jest/globals';
import { conflict, Fault } from '@incus/base/fault.js';
import { DaemonSlice } from '../../../../../test/fixtures/daemon-slice.js';
import { exists, I, instance, make, remove, V, volume, type Work } from '../../../../../test/fixtures/interruptions/requests.js';
import { until } from '../../../../../test/fixtures/until.js';
import { Journal } from './journal.js';
import { Recovery } from './recovery.js';

let slice: DaemonSlice;
const must = async (...works: readonly Work[]): Promise<void> => {
  for (const one of works) expect(await one(slice)).toBe('');
};
const inDaemon = (path: string): string => join(slice.dir, path);
const rootIn = (pool: string): object => ({ devices: { root: { type: 'disk', path: '/', pool } } });

beforeAll(async () => {
  slice = await DaemonSlice.start();
  await slice.addPool();
  await must(make('/1.0/storage-pools', { name: 'other', driver: 'dir' }));
});
afterEach(async () => {
  jest.restoreAllMocks();
  await until(() => slice.get(Journal).list().length === 0, 20_000, 'the retries');
});
afterAll(() => slice.dispose());

test.each([
  ['volume', volume('lost')[0], 'custom/default_lost'],
  ['instance', instance('lost')[0], 'containers/lost'],
])('no record is written for a new %s whose name a volume without a row has', async (_noun, create, path) => {
  mkdirSync(inDaemon(`storage-pools/pool/${path}`));
  const put = jest.spyOn(slice.local.journal, 'put');
  expect(await create(slice)).toContain(`Volume path "${path}" already exists`);
  expect([put.mock.calls, existsSync(inDaemon(`storage-pools/pool/${path}`))]).toEqual([[], true]);
});

test('the record of a creation whose name was taken after the check is deleted durably', async () => {
  mkdirSync(inDaemon('storage-pools/pool/custom/default_taken'));
  jest.spyOn(slice.pools.volumes, 'exists').mockResolvedValueOnce(false);
  const synced: number[] = [];
  jest.spyOn(slice.local.journal, 'sync').mockImplementation(async () => void synced.push(slice.local.journal.list().length));
  expect(await volume('taken')[0](slice)).toContain('already exists');
  expect([synced, existsSync(inDaemon('storage-pools/pool/custom/default_taken'))]).toEqual([[1, 0], true]);
});

test('a rename onto the exports of a former instance fails, and leaves both as they were', async () => {
  await must(instance('a')[0], make(`${I}/a/backups`, { name: 'own' }));
  mkdirSync(inDaemon('backups/instances/b'));
  writeFileSync(inDaemon('backups/instances/b/former'), '');
  expect(await make(`${I}/a`, { name: 'b' })(slice)).toContain('has the backups of a former object');
  const paths = ['storage-pools/pool/containers/a', 'backups/instances/a/own', 'backups/instances/b/former'];
  expect([paths.filter((path) => !existsSync(inDaemon(path))), slice.get(Journal).list()]).toEqual([[], []]);
});

test('a snapshot that cannot be removed blocks only its own name and renames', async () => {
  await must(volume('v')[0], ...['stuck', 'kept'].map((name) => make(`${V}/v/snapshots`, { name })));
  jest.spyOn(slice.pools.snapshots, 'delete').mockRejectedValue(conflict('Busy'));
  expect(await remove(`${V}/v/snapshots/stuck`)(slice)).toBe(
    'The snapshot is deleted, and the server keeps trying to remove its data: Busy',
  );
  await must(make(`${V}/v/snapshots`, { name: 'next' }));
  expect((await slice.ask('PUT', `${V}/v`, { restore: 'kept' })).error).toBe('');
  expect(await make(`${V}/v`, { name: 'w' })(slice)).toBe('An earlier snapshot of "v" could not be completed: Busy');
});

test('the name of an instance whose data cannot be removed is free in other pools, and the data still goes', async () => {
  await must(instance('web', rootIn('other'))[0]);
  const removal = jest.spyOn(slice.pools.volumes, 'delete').mockRejectedValue(conflict('Dead disk'));
  expect(await remove(`${I}/web`)(slice)).toContain('The instance is deleted');
  expect(await instance('web', rootIn('other'))[0](slice)).toContain('Dead disk');
  await must(instance('web')[0], make(`${I}/web/backups`, { name: 'new' }));
  removal.mockRestore();
  await slice.get(Recovery).ofKinds('instance-creation');
  const paths = ['storage-pools/other/containers/web', 'containers/web', 'backups/instances/web/new'];
  expect(paths.map((path) => existsSync(inDaemon(path)))).toEqual([false, true, true]);
});

test('a record of a deleted pool is dropped', async () => {
  await slice.get(Journal).write({ kind: 'instance-creation', volume: { pool: 'gone', project: 'default', name: 'x', type: 'container' } });
  await slice.get(Recovery).ofKinds('instance-creation');
  expect(slice.get(Journal).list()).toEqual([]);
});

test('in a cluster, a commit that arrives after its unknown outcome keeps its volume', async () => {
  const status = slice.store.log.status();
  jest.spyOn(slice.store.log, 'status').mockImplementation(() => ({ ...status, members: [...status.members, ...status.members] }));
  const transaction = slice.store.transaction.bind(slice.store);
  const create = slice.pools.volumes.create.bind(slice.pools.volumes);
  jest.spyOn(slice.pools.volumes, 'create').mockImplementationOnce(async (...args) => {
    await create(...args);
    jest.spyOn(slice.store, 'transaction').mockImplementationOnce((late) => {
      jest.spyOn(slice.store, 'fence').mockImplementationOnce(async () => void (await transaction(late)));
      return Promise.reject(new Fault('unknown-outcome', 'No answer'));
    });
  });
  expect(await volume('late')[0](slice)).toBe('No answer');
  await slice.get(Recovery).ofKinds('volume-creation');
  expect([await exists(`${V}/late`)(slice), existsSync(inDaemon('storage-pools/pool/custom/default_late'))]).toEqual([true, true]);
  const { revision } = slice.store;
  await slice.store.fence();
  expect(slice.store.revision).toBeGreaterThan(revision);
});
