import { expect, test } from '@jest/globals';
import type { PoolSpec } from '../contract/specs.js';
import { disksOf } from '../layout/volume-layout.js';
import { pathOfName, requireReadableName, volumeNameOf } from './logical-volumes.js';

const pool: PoolSpec = { name: 'fast', driver: 'lvm', config: { 'lvm.vg_name': 'data' }, path: '/pools/fast' };

test.each([
  ['containers_web', 'containers/web'],
  ['containers_lvm--1-second--x', 'containers-snapshots/lvm-1/second-x'],
  ['custom_default_data-first', 'custom-snapshots/default_data/first'],
  [`images_${'a'.repeat(64)}`, `images/${'a'.repeat(64)}`],
  ['former_custom.default_a+b', '.former/custom.default_a+b'],
  ['staging_received--0123456789abcdef+2', '.staging/received-0123456789abcdef/2'],
])('the logical volume %s of a stock server is %s', (name, path) => {
  expect(pathOfName(pool, name)).toBe(`/pools/fast/${path}`);
  expect(volumeNameOf(pool, `/pools/fast/${path}`)).toBe(name);
});

test.each([
  ['virtual-machines_web.block', 'virtual-machines/web'],
  ['virtual-machines_web-first.block', 'virtual-machines-snapshots/web/first'],
  ['custom_default_data--1.block', 'custom/default_data-1'],
  ['custom_default_disc.iso', 'custom/default_disc.iso'],
  ['former_custom.default_disc.iso.block', '.former/custom.default_disc.iso'],
])('the logical volume %s is the disk of %s', (name, path) => {
  const disks = disksOf(pool);
  expect(pathOfName(disks, name)).toBe(`${disks.path}/${path}`);
  expect(volumeNameOf(disks, `${disks.path}/${path}`)).toBe(name);
});

test.each([
  'IncusThinPool',
  'staging_db',
  'images_archive',
  'images_archive.block',
  'former_root',
  'former_backup.old',
  'custom_data',
  'containers_a-b-c',
  'containers_a-',
  'containers_..',
])('the logical volume %s has no path', (name) => {
  expect([pathOfName(pool, name), pathOfName(disksOf(pool), name)]).toEqual([undefined, undefined]);
});

test('a snapshot that would be found at a different volume is refused', () => {
  expect(() => requireReadableName(pool, '/pools/fast/containers-snapshots/web/-1')).toThrow('does not begin with "-"');
  expect(() => requireReadableName(pool, '/pools/fast/custom-snapshots/default_a-/s-')).not.toThrow();
});
