import { expect, test } from '@jest/globals';
import type { LaneName } from '@incus/drivers/host/lanes/lane.js';
import { disksOf, isOn } from './stalls.js';

const DISKS = disksOf({
  project: 'shop',
  name: 'web',
  expandedDevices: {
    root: { type: 'disk', pool: 'ssd', path: '/' },
    data: { type: 'disk', pool: 'hdd', source: 'films/new', path: '/films' },
  },
});

test.each<[LaneName['kind'], string, boolean]>([
  ['pool', 'ssd', true],
  ['pool', 'hdd', true],
  ['pool', 'other', false],
  ['volume', 'ssd/containers/shop_web', true],
  ['volume', 'hdd/custom/shop_films', true],
  ['volume', 'hdd/custom/default_films', true],
  ['volume', 'ssd/containers/web', false],
  ['volume', 'hdd/custom/neighbour_films', false],
  ['system', 'ssd', false],
])('an instance depends on the %s %s: %s', (kind, name, depends) => {
  expect(DISKS.some((disk) => isOn(disk, { kind, name }))).toBe(depends);
});
