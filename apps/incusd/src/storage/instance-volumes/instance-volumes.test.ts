import { existsSync, readdirSync, readlinkSync } from 'node:fs';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, test } from '@jest/globals';
import { Fault } from '@incus/base/fault.js';
import type { StorageVolume } from '@incus/api/storage/storage-volume.js';
import { DaemonSlice } from '../../../../../test/fixtures/daemon-slice.js';
import type { InstanceVolume } from './instance-volumes.port.js';
import { InstanceVolumesService } from './instance-volumes.service.js';

let slice: DaemonSlice;
let volumes: InstanceVolumesService;
const signal = new AbortController().signal;
const VOLUME: InstanceVolume = { pool: 'pool', project: 'default', name: 'c1', key: 'c1', type: 'container' };

beforeEach(async () => {
  slice = await DaemonSlice.start();
  await slice.ok('POST', '/1.0/storage-pools', {
    name: 'pool',
    driver: 'dir',
    config: { 'volume.size': '1GiB', 'volume.snapshots.expiry': '1d' },
  });
  volumes = slice.get(InstanceVolumesService);
});
afterEach(() => slice.dispose());

const create = (volume = VOLUME): Promise<void> => volumes.create(volume, undefined, 0, () => undefined, signal);
const link = (key: string): string => join(slice.dir, 'containers', key);
const rows = async (): Promise<StorageVolume[]> => slice.ok('GET', '/1.0/storage-pools/pool/volumes/container?recursion=1');

test('a new volume has a directory in the pool and a link in the instances directory', async () => {
  await create();
  expect(readlinkSync(link('c1'))).toBe(join(slice.dir, 'storage-pools', 'pool', 'containers', 'c1'));
  expect(volumes.path(VOLUME)).toBe(readlinkSync(link('c1')));
  await volumes.remove(VOLUME);
  await volumes.remove(VOLUME);
  expect(readdirSync(join(slice.dir, 'containers'))).toEqual([]);
  expect(existsSync(volumes.path(VOLUME))).toBe(false);
});

test('a failed creation leaves nothing behind', async () => {
  slice.pools.failNext('createVolume', new Fault('internal', 'disk full'));
  await expect(create()).rejects.toThrow('disk full');
  expect(readdirSync(join(slice.dir, 'containers'))).toEqual([]);
});

test('a rename moves directory and link, or neither', async () => {
  await create();
  await volumes.rename(VOLUME, 'c2', 'c2');
  expect(readdirSync(join(slice.dir, 'containers'))).toEqual(['c2']);
  expect(readlinkSync(link('c2'))).toBe(join(slice.dir, 'storage-pools', 'pool', 'containers', 'c2'));
  await create();
  await expect(volumes.rename(VOLUME, 'c2', 'c2')).rejects.toThrow('already exists');
  expect(readdirSync(join(slice.dir, 'containers')).sort()).toEqual(['c1', 'c2']);
});

test('the row of a volume takes the presets of the pool, except the size', async () => {
  await slice.store.transaction((tx) => volumes.insert(tx, VOLUME, { 'user.a': 'b' }));
  expect(await rows()).toMatchObject([
    {
      name: 'c1',
      type: 'container',
      config: { 'snapshots.expiry': '1d', 'user.a': 'b' },
      used_by: ['/1.0/instances/c1'],
      location: 'none',
    },
  ]);
  await slice.store.transaction((tx) => volumes.renameRow(tx, VOLUME, 'c2'));
  expect((await rows()).map(({ name }) => name)).toEqual(['c2']);
  await slice.store.transaction((tx) => volumes.removeRow(tx, { ...VOLUME, name: 'c2' }));
  await slice.store.transaction((tx) => volumes.removeRow(tx, { ...VOLUME, name: 'c2' }));
  expect(await rows()).toEqual([]);
  await expect(slice.store.transaction((tx) => volumes.insert(tx, VOLUME, { foo: 'b' }))).rejects.toThrow(
    'Invalid option for volume "c1" option "foo"',
  );
});

test('unknown pools and volumes of other projects are not found', async () => {
  expect(volumes.poolNames()).toEqual(['pool']);
  expect(() => volumes.checkPool('nowhere')).toThrow('Storage pool not found');
  await slice.ok('POST', '/1.0/projects', { name: 'guest', config: { 'features.storage.volumes': 'false' } });
  await slice.ok('POST', '/1.0/projects', { name: 'own' });
  await slice.ok('POST', '/1.0/storage-pools/pool/volumes', { name: 'data', type: 'custom' });
  const path = join(slice.dir, 'storage-pools', 'pool', 'custom', 'default_data');
  expect(await volumes.custom('pool', 'guest', 'data')).toEqual({ path, isUnmapped: false, content: 'filesystem' });
  await expect(volumes.custom('pool', 'own', 'data')).rejects.toThrow('not found');
});
