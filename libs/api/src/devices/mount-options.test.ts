import { expect, test } from '@jest/globals';
import type { ConfigMap } from '../values/config-map.js';
import { validateDevices } from './device-config.js';
import type { DeviceContext } from './device-context.js';
import { fileSystemOptions, isReadonlyDisk, mountWordsOf, parseMountOptions } from './mount-options.js';

const parse = (options: string, propagation = ''): unknown =>
  parseMountOptions(mountWordsOf({ 'raw.mount.options': options, propagation }));

test('a later word overrides an earlier one, and the device option comes last', () => {
  expect(parse('noexec, nosuid,exec,relatime,noatime,rshared', 'rslave')).toMatchObject({
    flags: new Set(['nosuid']),
    accessTimes: 'noatime',
    propagation: 'slave',
    others: [],
  });
  expect(parse('')).toMatchObject({ flags: new Set(), propagation: 'private', isRecursive: false, idmap: undefined });
});

test('either option makes a disk read-only', () => {
  const disks: ConfigMap[] = [
    { readonly: 'true', 'raw.mount.options': 'rw' },
    { 'raw.mount.options': 'ro' },
    { 'raw.mount.options': 'ro,rw' },
  ];
  expect(disks.map(isReadonlyDisk)).toEqual([true, true, false]);
});

test('the program mount gets none of its own options', () => {
  expect(fileSystemOptions('block', ['uid=5', 'ro', 'X-mount.subdir=..', 'helper=x', 'loop', 'remount', 'a="'])).toEqual(['uid=5']);
});

function validate(disk: ConfigMap, { isStored = false } = {}): void {
  const devices = { root: { type: 'disk', path: '/', pool: 'p' }, data: { type: 'disk', path: '/data', ...disk } };
  const context: DeviceContext = {
    instanceType: 'container',
    project: 'default',
    supported: new Set(['disk']),
    findNetwork: () => undefined,
    isDirectory: () => true,
    existing: isStored ? devices : {},
  };
  validateDevices(devices, devices, context);
}

test.each([
  [{ source: '/srv' }, 'noexec,uid=5', 'uid=5'],
  [{ source: '/srv' }, 'nosymfollow', 'nosymfollow'],
  [{ source: 'volume', pool: 'p' }, 'sync', 'sync'],
  [{ source: 'tmpfs:' }, 'nr_inodes=5,size=1T', 'size=1T'],
  [{ source: '/dev/sdb' }, 'uid=5,loop', 'loop'],
])('a new disk %j is refused the options %s, and a stored one keeps them', (source, options, named) => {
  const disk = { ...source, 'raw.mount.options': options };
  expect(() => validate(disk)).toThrow(`The option "${named}" in raw.mount.options cannot be applied`);
  expect(() => validate(disk, { isStored: true })).not.toThrow();
});
