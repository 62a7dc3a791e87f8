import { readdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import type { StorageVolume } from '@incus/api/storage/storage-volume.js';
import { DaemonSlice } from '../../../../../test/fixtures/daemon-slice.js';

const VOLUMES = '/1.0/storage-pools/pool/volumes';
let slice: DaemonSlice;
beforeAll(async () => {
  slice = await DaemonSlice.start();
  await slice.addPool();
});
afterAll(() => slice.dispose());

const done = async (method: 'POST' | 'PUT', path: string, body: object = {}): Promise<string> => {
  const answer = await slice.ask(method, path, body);
  return answer.status === 202 ? slice.outcome(answer) : answer.error;
};

test('a rebuild empties a volume and keeps its configuration, unless it has snapshots or a running user', async () => {
  const config = { 'user.a': 'b', 'volatile.initial.copied': 'true' };
  await slice.ok('POST', `${VOLUMES}/custom`, { name: 'v', config });
  const directory = join(slice.dir, 'storage-pools', 'pool', 'custom', 'default_v');
  writeFileSync(`${directory}/file`, '');
  expect(await done('POST', `${VOLUMES}/custom/v/rebuild`)).toBe('');
  expect(readdirSync(directory)).toEqual([]);
  expect((await slice.ok<StorageVolume>('GET', `${VOLUMES}/custom/v`)).config).toEqual({ 'user.a': 'b' });

  const devices = { root: { type: 'disk', path: '/', pool: 'pool' }, v: { type: 'disk', path: '/v', pool: 'pool', source: 'v' } };
  expect(await done('POST', '/1.0/instances', { name: 'c', source: { type: 'none' }, devices, start: true })).toBe('');
  expect(await done('POST', `${VOLUMES}/custom/v/rebuild`)).toBe('Cannot rebuild custom volume used by running instances');
  expect(await done('POST', `${VOLUMES}/container/c/rebuild`)).toBe('Storage volumes of type "container" cannot be rebuilt');
  expect(await done('POST', `${VOLUMES}/custom/v/snapshots`, { name: 's' })).toBe('');
  expect(await done('POST', `${VOLUMES}/custom/v/rebuild`)).toBe('Cannot rebuild custom volume with snapshots');
  expect(slice.local.journal.list()).toEqual([]);
});
