import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import { mkdirSync, mkdtempSync, rmSync, symlinkSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { MountSpec } from '../spec/mount.js';
import { mountsAtStart, mountTarget } from './mount-target.js';

describe('targets of mounts', () => {
  let root = '';
  beforeAll(() => {
    root = mkdtempSync(join(tmpdir(), 'mount-target-'));
    mkdirSync(join(root, 'usr/lib'), { recursive: true });
    mkdirSync(join(root, 'var'));
    const links = {
      lib: 'usr/lib',
      'var/run': '/run',
      up: '../../../..',
      loop: 'loop',
      'usr/lib/far': '../../../../etc',
      gone: '/no/where',
      host: '/proc/self/root',
    };
    for (const [name, to] of Object.entries(links)) symlinkSync(to, join(root, name));
  });
  afterAll(() => rmSync(root, { recursive: true }));
  const of = (target: string): Promise<string> => mountTarget(root, { device: 'd', target });

  test.each([
    ['/mnt/a', '/mnt/a'],
    ['/../../etc', '/etc'],
    ['/lib/modules', '/usr/lib/modules'],
    ['/lib', '/usr/lib'],
    ['/var/run/app.sock', '/run/app.sock'],
    ['/up/opt', '/opt'],
    ['/lib/far/passwd', '/etc/passwd'],
    ['/gone', '/no/where'],
    ['/proc/cpuinfo', '/proc/cpuinfo'],
    ['/proc/self/../driver/x', '/proc/driver/x'],
  ])('%s is %s', async (target, expected) => {
    expect(await of(target)).toBe(expected);
  });

  test('the root directory and link loops are refused', async () => {
    await expect(of('/up')).rejects.toThrow('Path "/up" of device "d" leads to the root of the instance');
    await expect(of('/loop/x')).rejects.toThrow('too many levels of symbolic links');
  });

  test.each([
    '/proc/self/root/tmp/x',
    '/proc/1/cwd/x',
    '//proc/./thread-self/root/x',
    '/dev/fd/5/x',
    '/dev/.lxc/proc/self/root/x',
    '/host/tmp/x',
  ])('%s is refused, because it leads to the host when LXC creates it', (target) =>
    expect(of(target)).rejects.toThrow('leads to the files of a process'),
  );

  test('a link that only the final order brings into a path is refused', async () => {
    const mounts = [
      { device: 'inner', target: '/etc/run/x' },
      { device: 'outer', target: '/usr/lib/far', source: join(root, 'var') },
    ] as MountSpec[];
    await expect(mountsAtStart(root, mounts)).rejects.toThrow('The path of device "inner" leads through a link in a different disk');
  });

  test('a link that an earlier mount covers is not followed', async () => {
    const mounts = ['/lib', '/lib/far/x'].map((target) => ({ device: 'd', target, source: join(root, 'var') })) as MountSpec[];
    expect((await mountsAtStart(root, mounts)).map(({ target }) => target)).toEqual(['/usr/lib', '/usr/lib/far/x']);
  });

  test('a parent comes first, also where only a link makes it one', async () => {
    const mounts = ['/run/a/b', '/lib/far/x/y', '/etc/x/y/z', '/run/a', '/var/run'].map((target) => ({
      device: 'd',
      target,
    })) as MountSpec[];
    expect((await mountsAtStart(root, mounts)).map(({ target }) => target)).toEqual([
      '/run',
      '/run/a',
      '/run/a/b',
      '/etc/x/y',
      '/etc/x/y/z',
    ]);
  });

  test('a link in an earlier mount is followed inside the instance', async () => {
    const mounts = ['/data', '/data/run/x'].map((target) => ({ device: 'd', target, source: join(root, 'var') })) as MountSpec[];
    expect((await mountsAtStart(root, mounts)).map(({ target }) => target)).toEqual(['/data', '/run/x']);
  });
});
