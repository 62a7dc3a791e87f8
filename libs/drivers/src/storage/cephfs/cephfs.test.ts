import { afterEach, expect, jest, test } from '@jest/globals';
import { allowedDiskParent } from '@incus/api/projects/project-restrictions.js';
import { REMOTE_DRIVERS } from '@incus/api/storage/storage-pool.js';
import { STORAGE_DRIVERS } from '../registry.js';
import { cephfsPlace, parsePlace } from './cephfs-keys.js';
import { mountCommand } from './kernel-mount.js';
import { Liveness, PATIENCE_MS } from './liveness.js';

afterEach(() => void jest.useRealTimers());

test('a source names a file system and a path that stays in it', () => {
  expect(['fs', 'fs//a/b/'].map(parsePlace)).toEqual([
    { fileSystem: 'fs', path: '/' },
    { fileSystem: 'fs', path: '/a/b' },
  ]);
  expect(['fs', 'fs/a b', '/a', 'fs,ro/a', 'fs/a/..', 'fs/a\n'].filter((text) => cephfsPlace(text) === undefined)).toEqual([
    'fs',
    'fs/a b',
  ]);
});

test('the mount helper gets the user and the configuration, and finds the key itself', () => {
  const command = mountCommand({ cluster: 'far', user: 'web', fileSystem: 'fs', path: '/a' }, '/mnt');
  expect(command.slice(0, 3)).toEqual(['mount.ceph', ':/a', '/mnt']);
  expect(command.at(-1)).toMatch(/^name=web,mds_namespace=fs,.*,conf=\/etc\/ceph\/far\.conf$/);
});

test('a late probe fails all callers at once, and its answer lets them in again', async () => {
  jest.useFakeTimers();
  let answer = (): void => undefined;
  const probe = jest.fn(() => new Promise<void>((resolve) => (answer = resolve)));
  const liveness = new Liveness('p', probe);
  for (const waitMs of [PATIENCE_MS, 1]) {
    const outcome = liveness.require().catch((error: unknown) => error);
    await jest.advanceTimersByTimeAsync(waitMs);
    expect(await outcome).toMatchObject({ kind: 'unavailable' });
  }
  answer();
  await liveness.require();
  expect(probe).toHaveBeenCalledTimes(1);
});

test('a CephFS source is below no directory that a restricted project allows', () => {
  const project = { restricted: 'true', 'restricted.devices.disk': 'allow' };
  expect(allowedDiskParent(project, 'cephfs:fs/a')).toBe('');
  expect(allowedDiskParent({ ...project, 'restricted.devices.disk.paths': '/srv' }, 'cephfs:fs/../srv')).toBeUndefined();
});

test('the database treats the same drivers as remote as their definitions do', () => {
  for (const { name, remote } of STORAGE_DRIVERS.values()) expect([name, REMOTE_DRIVERS.includes(name)]).toEqual([name, remote]);
});
