import { expect, test } from '@jest/globals';
import { missingVersions } from './idmapped-pools.js';

test.each([
  ['zfs', '6.1.0-28-amd64', '2.1.11-1+deb12u1', ['ZFS 2.2']],
  ['zfs', '5.4.0-200-generic', '0.8.3-1ubuntu12', ['Linux 5.12', 'ZFS 2.2']],
  ['zfs', '6.8.0-45-generic', '2.2.2-0ubuntu9', []],
  ['btrfs', '5.14.21', '', ['Linux 5.15']],
  ['cephfs', '6.1.0-28-amd64', '', ['Linux 6.7']],
  ['ext4', '5.14.21', '', []],
  ['xfs', '5.10.0-33-amd64', '', ['Linux 5.12']],
])('%s on Linux %s (%s) lacks %j for idmapped mounts', (fileSystem, kernel, zfs, missing) => {
  expect(missingVersions(fileSystem, kernel, zfs)).toEqual(missing);
});
