import { expect, test } from '@jest/globals';
import type { VolumeRef } from '../contract/specs.js';
import { disksOf, snapshotPath, volumePath } from '../layout/volume-layout.js';
import { isOwnSnapshot, isZombieImage, newZombieImage, placeAt, readerPrefix, volumesOfImage } from './rbd-names.js';

const pool = { name: 'remote', driver: 'ceph', config: {}, path: '/pools/remote' };

test.each<[VolumeRef, boolean, string]>([
  [{ type: 'container', diskName: 'shop_web' }, false, 'container_shop_web'],
  [{ type: 'virtual-machine', diskName: 'db' }, false, 'virtual-machine_db'],
  [{ type: 'virtual-machine', diskName: 'db' }, true, 'virtual-machine_db.block'],
  [{ type: 'custom', diskName: 'default_data', content: 'filesystem' }, false, 'custom_default_data'],
  [{ type: 'custom', diskName: 'default_data', content: 'block' }, true, 'custom_default_data.block'],
  [{ type: 'custom', diskName: 'default_setup.iso', content: 'iso' }, true, 'custom_default_setup.iso'],
])('%j has the name that Incus gives it, and is found by it', (volume, isDisk, image) => {
  const places = isDisk ? disksOf(pool) : pool;
  expect(placeAt(places, volumePath(places, volume))).toMatchObject({ kind: 'volume', image });
  expect(placeAt(places, snapshotPath(places, { ...volume, snapshot: 'one' }))).toMatchObject({ image, snapshot: 'snapshot_one' });
  expect(volumesOfImage(image)[0]).toEqual(volume);
  expect(isZombieImage(newZombieImage(image))).toBe(true);
  expect(volumesOfImage(newZombieImage(image))).toEqual([]);
});

test.each(['vm-100-disk-0', 'incus_remote', 'container_..', 'custom_data', 'image_debian', 'container_a.block'])(
  'the image "%s" is no volume',
  (image) => expect(volumesOfImage(image)).toEqual([]),
);

test("an operator's snapshot is not ours, and a name with @ is refused", () => {
  expect(['nightly', 'snapshot_one', `${readerPrefix('backup')}1`].map(isOwnSnapshot)).toEqual([false, true, true]);
  expect(() => placeAt(pool, volumePath(pool, { type: 'custom', diskName: 'default_a@b' }))).toThrow('without "@"');
});
