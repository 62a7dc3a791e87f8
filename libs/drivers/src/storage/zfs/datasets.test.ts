import { expect, test } from '@jest/globals';
import type { PoolSpec } from '../contract/specs.js';
import { disksOf } from '../layout/volume-layout.js';
import { isBuried, isGuestDisk, keptAs, pathOf } from './datasets.js';
import { findOwn } from './own-snapshots.js';

const pool: PoolSpec = { name: 'fast', driver: 'zfs', config: { 'zfs.pool_name': 'tank/incus' }, path: '/pools/fast' };
const inPool = (path: string): string => `/pools/fast/${path}`;

test('datasets of a stock server are found at their paths', () => {
  expect(pathOf(pool, 'tank/incus/containers/web')).toBe(inPool('containers/web'));
  expect(pathOf(pool, 'tank/incus/containers/web@snapshot-one')).toBe(inPool('containers-snapshots/web/one'));
  expect(pathOf(pool, 'tank/incus/custom/default_data')).toBe(inPool('custom/default_data'));
  for (const name of ['tank/incus', 'tank/incus/containers', 'tank/incus/deleted/images/abc', 'tank/incus/images/archive'])
    expect(pathOf(pool, name)).toBeUndefined();
  expect(pathOf(pool, `tank/incus/images/${'a'.repeat(64)}@readonly`)).toBeUndefined();
  expect(keptAs(pool, inPool('containers-snapshots/web/one'))).toMatchObject({ native: 'tank/incus/containers/web@snapshot-one' });
});

test.each([
  ['virtual-machines/web.block', 'virtual-machines/web'],
  ['virtual-machines/web.block@snapshot-first', 'virtual-machines-snapshots/web/first'],
  ['virtual-machines-snapshots/web.block/second', 'virtual-machines-snapshots/web/second'],
  ['deleted/former/virtual-machines.web.block', '.former/virtual-machines.web'],
  ['deleted/former/virtual-machines.web.block@snapshot-first', 'virtual-machines-snapshots/web/first'],
  ['custom/default_data', 'custom/default_data'],
  ['custom/default_data@snapshot-first', 'custom-snapshots/default_data/first'],
])('the ZFS volume %s is the disk of %s', (name, path) => {
  const disks = disksOf(pool);
  const place = `${disks.path}/${path}`;
  expect(pathOf(disks, `tank/incus/${name}`)).toBe(place);
  const kept = keptAs(disks, place);
  expect(Object.values(kept)).toContain(`tank/incus/${name}`);
});

test('the content of a volume that is being restored is not taken for something that was removed', () => {
  expect(isBuried(pool, 'tank/incus/deleted/containers/0a1b')).toBe(true);
  expect(isBuried(pool, 'tank/incus/deleted/images/abc')).toBe(true);
  for (const name of ['deleted/former/containers.web', 'deleted/staging/copy-1', 'deleted/containers', 'containers/web'])
    expect(isBuried(pool, `tank/incus/${name}`)).toBe(false);
});

test('snapshots that other servers would not find', () => {
  const found = findOwn('tank', [
    { name: 'tank/containers-snapshots/web', origin: '-' },
    { name: 'tank/containers-snapshots/web/aside', origin: 'tank/containers/web@kept-aside' },
    { name: 'tank/custom-snapshots/default_v/restored', origin: 'tank/deleted/custom/0a1b@snapshot-restored' },
  ]);
  expect(found.map(({ snapshot, aside }) => [snapshot.type, snapshot.diskName, snapshot.snapshot, aside])).toEqual([
    ['container', 'web', 'aside', true],
    ['custom', 'default_v', 'restored', false],
  ]);
});

test.each([
  ['containers/web@snapshot-one', '-', false],
  ['images/abc_ext4', '-', false],
  ['images/abc.block', '-', true],
  ['virtual-machines-snapshots/web.block/one', '-', true],
  ['deleted/former/custom.default_data.block', '-', true],
  ['custom/default_labelled', 'filesystem', false],
  ['custom/default_stored', '-', false],
  ['custom/default_unknown', '-', true],
])('the ZFS volume %s with content type %s is the disk of a guest: %s', (name, contentType, isDisk) => {
  const storedVolume: PoolSpec['storedVolume'] = (ref) =>
    ref.diskName === 'default_stored' ? { ...ref, content: 'filesystem', config: {} } : undefined;
  expect(isGuestDisk({ ...pool, storedVolume }, { name: `tank/incus/${name}`, isZvol: true, contentType })).toBe(isDisk);
});
