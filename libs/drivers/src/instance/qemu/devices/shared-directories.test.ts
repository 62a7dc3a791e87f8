import { expect, test } from '@jest/globals';
import { isBy9p, optionsOf } from './shared-directories.js';

test('both kinds of virtiofsd get the cache mode and the threads', () => {
  const folder = { source: '/srv/a,b', cache: 'none', threads: 4 } as const;
  expect(optionsOf('/usr/libexec/virtiofsd', 's', folder)).toEqual(
    expect.arrayContaining(['--shared-dir=/srv/a,b', '--cache=never', '--thread-pool-size=4']),
  );
  expect(optionsOf('/usr/lib/qemu/virtiofsd', 's', folder)).toEqual(
    expect.arrayContaining(['source=/srv/a\\,b,xattr,cache=none', '--thread-pool-size=4']),
  );
});

test('9p stands in for a missing virtiofsd, unless the directory needs that', () => {
  expect([isBy9p({}, true), isBy9p({}, false), isBy9p({ bus: '9p' }, true)]).toEqual([false, true, true]);
  for (const folder of [{ bus: 'virtiofs' }, { owners: [] }, { made: { kind: 'part', directory: '/a', path: 'b' } }] as const)
    expect(isBy9p(folder, false)).toBe(false);
});
