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
  ])('%s is %s', async (target, expected) => {
    expect(await of(target)).toBe(expected);
  });

  test('the root directory and link loops are refused', async () => {
    await expect(of('/up')).rejects.toThrow('Path "/up" of device "d" leads to the root of the instance');
    await expect(of('/loop/x')).rejects.toThrow('too many levels of symbolic links');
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
