import { execFile } from 'node:child_process';
import { access, lstat, mkdir, mkdtemp, readdir, readFile, rm, stat, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, test } from '@jest/globals';
import type { Clock } from '@incus/base/clock.js';
import { dirDriver } from '@incus/drivers/storage/dir/dir.driver.js';
import type { TreeDriver } from '@incus/drivers/storage/tree-driver/tree.driver.js';
import type { ImageFiles } from '@incus/drivers/storage/contract/images.js';
import type { PoolSpec, VolumeSpec } from '@incus/drivers/storage/contract/specs.js';
import { busyboxImage } from '../fixtures/images/images.js';

const SIDECAR = join(import.meta.dirname, '../../.build/native/incus-sidecar');

/** The driver for directories on a real file system. Needs root. */

const exec = promisify(execFile);
const never = new AbortController().signal;
const ignore = (): void => undefined;

/** Time passes when the test says so. */
class StoppedClock implements Clock {
  private readonly sleepers = new Set<() => void>();
  nowMs(): number {
    return 0;
  }
  sleep(_ms: number, signal?: AbortSignal): Promise<void> {
    return new Promise((resolve, reject) => {
      this.sleepers.add(resolve);
      signal?.addEventListener('abort', () => reject(signal.reason as Error), { once: true });
    });
  }
  wake(): void {
    for (const sleeper of this.sleepers) sleeper();
    this.sleepers.clear();
  }
}

let work: string;
let image: ImageFiles;
let incusDir: string;
let pool: PoolSpec;
let clock: StoppedClock;
let driver: TreeDriver;
const problems: string[] = [];

const makeDriver = (spares = 0): TreeDriver =>
  dirDriver({
    clock,
    copier: undefined,
    sidecar: SIDECAR,
    spares: { countMax: spares, quietMs: 100 },
    onProblem: (what, error) => void problems.push(`${what}: ${String(error)}`),
  });
const container = (diskName: string): VolumeSpec => ({ type: 'container', diskName, config: {} });
const launch = (name: string, signal: AbortSignal = never): Promise<void> =>
  driver.images.createVolume(pool, container(name), image, ignore, signal);
const modeOf = async (path: string): Promise<number> => (await lstat(path)).mode & 0o7777;

beforeAll(async () => {
  work = await mkdtemp(join(tmpdir(), 'incus-ts-dir-'));
  const made = await busyboxImage(join(work, 'image'), { compression: 'none' });
  image = { fingerprint: made.fingerprint, metadataPath: made.metadataPath, rootfsPath: undefined };
});
afterAll(async () => {
  await rm(work, { recursive: true, force: true });
});
beforeEach(async () => {
  problems.length = 0;
  incusDir = await mkdtemp(join(work, 'incus-'));
  const path = join(incusDir, 'storage-pools/p1');
  pool = { name: 'p1', driver: 'dir', config: { source: path }, path };
  clock = new StoppedClock();
  driver = makeDriver();
});
afterEach(async () => {
  await driver.stop();
  expect(problems).toEqual([]);
});

describe('pools', () => {
  test('are laid out like the stock ones and leave nothing', async () => {
    expect(await driver.pools.fillConfig({ ...pool, config: {} })).toEqual({ source: pool.path });
    await driver.pools.create(pool);
    // As the stock daemon makes them, but for `custom`.
    const folders = {
      buckets: 0o711,
      containers: 0o711,
      'containers-snapshots': 0o711,
      custom: 0o711,
      'custom-snapshots': 0o700,
      images: 0o700,
      'virtual-machines': 0o700,
      'virtual-machines-snapshots': 0o700,
    };
    expect((await readdir(pool.path)).filter((name) => !name.startsWith('.')).sort()).toEqual(Object.keys(folders));
    for (const [folder, mode] of Object.entries(folders)) expect([folder, await modeOf(join(pool.path, folder))]).toEqual([folder, mode]);
    expect(await modeOf(pool.path)).toBe(0o711);
    const { space, inodes } = await driver.pools.resources(pool);
    expect(space.total).toBeGreaterThan(space.used);
    expect(inodes.total).toBeGreaterThan(0);
    await expect(driver.pools.create(pool)).rejects.toThrow('already exists');
    await driver.pools.delete(pool);
    await driver.pools.delete(pool);
    expect(await readdir(join(incusDir, 'storage-pools'))).toEqual([]);
  });

  test('in use are not deleted; images alone are no use', async () => {
    await driver.pools.create(pool);
    await launch('c1');
    await expect(driver.pools.delete(pool)).rejects.toThrow('The storage pool is currently in use');
    await driver.volumes.delete(pool, container('c1'));
    await driver.pools.delete(pool);
    expect(await readdir(join(incusDir, 'storage-pools'))).toEqual([]);
  });

  test('elsewhere are mounted once, survive the driver, and are given back empty', async () => {
    const source = join(incusDir, '../elsewhere');
    await mkdir(source);
    const elsewhere = { ...pool, config: { source } };
    const mounts = async (): Promise<number> => (await readFile('/proc/self/mountinfo', 'utf8')).split(pool.path).length - 1;
    try {
      await driver.pools.create(elsewhere);
      await driver.pools.mount(elsewhere);
      expect(await mounts()).toBe(1);
      expect(await readdir(join(source, 'containers'))).toEqual([]);
      await driver.stop();
      driver = makeDriver();
      await driver.pools.mount(elsewhere);
      expect(await mounts()).toBe(1);
      await driver.pools.unmount(elsewhere);
      await driver.pools.unmount(elsewhere);
      expect(await mounts()).toBe(0);
      await driver.pools.delete(elsewhere);
      expect(await mounts()).toBe(0);
      expect(await readdir(source)).toEqual([]);
    } finally {
      await exec('umount', ['-l', pool.path]).catch(ignore);
      await rm(source, { recursive: true, force: true });
    }
  });

  test('refuse sources that are missing, full or inside', async () => {
    const create = (source: string): Promise<unknown> => driver.pools.create({ ...pool, config: { source } });
    await expect(create(join(work, 'missing'))).rejects.toThrow("doesn't exist");
    await expect(create(incusDir)).rejects.toThrow('is within the Incus directory');
    await expect(create('/usr')).rejects.toThrow("isn't empty");
    await expect(access(pool.path)).rejects.toThrow();
  });
});

describe('volumes', () => {
  beforeEach(() => driver.pools.create(pool));

  test('from an image: unpacked once, whoever asks', async () => {
    await Promise.all([launch('c1'), launch('c2'), launch('c3')]);
    await driver.settled(pool);
    expect(await readdir(join(pool.path, 'images'))).toEqual([image.fingerprint]);
    expect(await readdir(join(pool.path, '.staging'))).toEqual([]);
    for (const name of ['c1', 'c2', 'c3']) {
      const path = driver.volumes.path(pool, container(name));
      expect((await readdir(path)).sort()).toEqual(['metadata.yaml', 'rootfs', 'templates']);
      expect(await modeOf(path)).toBe(0o100);
    }
    expect(await modeOf(join(pool.path, 'images', image.fingerprint))).toBe(0o100);
    await expect(launch('c1')).rejects.toThrow('already exists');
    await writeFile(join(driver.volumes.path(pool, container('c1')), 'rootfs/etc/inittab'), 'changed');
    await launch('c4');
    expect(await readFile(join(driver.volumes.path(pool, container('c4')), 'rootfs/etc/inittab'), 'utf8')).toBe('\n');
  });

  test('belong to the root of their container', async () => {
    await launch('c1');
    const path = driver.volumes.path(pool, container('c1'));
    await driver.volumes.prepare(pool, container('c1'), 1_000_000);
    expect(await stat(path)).toMatchObject({ uid: 1_000_000, gid: 0 });
    expect(await modeOf(path)).toBe(0o100);
    await driver.volumes.prepare(pool, container('c1'), 0);
    expect(await stat(path)).toMatchObject({ uid: 0, gid: 0 });
  });

  test('empty: with a root file system for containers, with owner and mode for custom ones', async () => {
    await driver.volumes.create(pool, container('c1'), never);
    expect(await readdir(driver.volumes.path(pool, container('c1')))).toEqual(['rootfs']);
    expect(await modeOf(join(driver.volumes.path(pool, container('c1')), 'rootfs'))).toBe(0o755);
    const custom: VolumeSpec = {
      type: 'custom',
      diskName: 'default_v1',
      config: { 'initial.uid': '5', 'initial.gid': '6', 'initial.mode': '0750' },
    };
    await driver.volumes.create(pool, custom, never);
    expect(await stat(driver.volumes.path(pool, custom))).toMatchObject({ uid: 5, gid: 6 });
    expect(await modeOf(driver.volumes.path(pool, custom))).toBe(0o750);
    await driver.volumes.create(pool, { type: 'custom', diskName: 'default_v2', config: {} }, never);
    expect(await modeOf(join(pool.path, 'custom/default_v2'))).toBe(0o711);
    expect(await driver.volumes.usageBytes(pool, custom)).toBeUndefined();
  });

  test('are renamed and deleted, whatever is in them', async () => {
    await launch('c1');
    await driver.volumes.rename(pool, container('c1'), container('c2'));
    expect(await driver.volumes.exists(pool, container('c1'))).toBe(false);
    expect(await driver.volumes.exists(pool, container('c2'))).toBe(true);
    const stubborn = join(driver.volumes.path(pool, container('c2')), 'rootfs/etc/inittab');
    await exec('chattr', ['+i', stubborn]);
    await mkdir(join(pool.path, 'containers-snapshots/c2/snap0'), { recursive: true });
    await expect(driver.volumes.delete(pool, container('c2'))).rejects.toThrow('Cannot remove a volume that has snapshots');
    await rm(join(pool.path, 'containers-snapshots/c2/snap0'), { recursive: true });
    await driver.volumes.delete(pool, container('c2'));
    expect(await driver.volumes.exists(pool, container('c2'))).toBe(false);
    await driver.volumes.delete(pool, container('c2'));
    await driver.settled(pool);
    expect(await readdir(join(pool.path, '.trash'))).toEqual([]);
    expect(await readdir(join(pool.path, 'containers-snapshots'))).toEqual([]);
  });

  test('deleting is refused while a file system is mounted inside', async () => {
    await launch('c1');
    const inside = join(driver.volumes.path(pool, container('c1')), 'rootfs/mnt');
    const outside = join(incusDir, 'outside');
    await mkdir(outside);
    await writeFile(join(outside, 'precious'), '');
    await exec('mount', ['--bind', outside, inside]);
    try {
      await expect(driver.volumes.delete(pool, container('c1'))).rejects.toThrow(`run "umount ${inside}"`);
    } finally {
      await exec('umount', [inside]);
    }
    await driver.volumes.delete(pool, container('c1'));
    await driver.settled(pool);
    expect(await readdir(join(pool.path, '.trash'))).toEqual([]);
    expect(await readdir(outside)).toEqual(['precious']);
  });

  test('with names that are paths are never touched', () => {
    for (const name of ['', '.', '..', 'a/b', 'a\0'])
      expect(() => driver.volumes.path(pool, container(name))).toThrow('unusable volume name');
  });
});

describe('nothing half-made stays', () => {
  beforeEach(() => driver.pools.create(pool));

  test('after an abort', async () => {
    const abort = new AbortController();
    const launching = driver.images.createVolume(pool, container('c1'), image, () => abort.abort(new Error('enough')), abort.signal);
    await expect(launching).rejects.toThrow('enough');
    await driver.settled(pool);
    expect(await readdir(join(pool.path, '.staging'))).toEqual([]);
    expect(await readdir(join(pool.path, 'containers'))).toEqual([]);
    // Another caller is not affected by the one who gave up.
    await launch('c1');
  });

  test('after a bad image', async () => {
    const bad = join(incusDir, 'bad.tar');
    await writeFile(bad, (await readFile(image.metadataPath)).subarray(0, 100_000));
    const launching = driver.images.createVolume(pool, container('c1'), { ...image, metadataPath: bad }, ignore, never);
    const message = 'The image is damaged: it ends early. Delete it and import it again';
    await expect(launching).rejects.toMatchObject({ kind: 'invalid', message });
    await driver.settled(pool);
    expect(await readdir(join(pool.path, '.staging'))).toEqual([]);
    expect(await readdir(join(pool.path, 'images'))).toEqual([]);
  });

  test('after a crash: the next mount clears what was being made and what was being removed', async () => {
    await launch('c1');
    await driver.settled(pool);
    await driver.stop();
    await mkdir(join(pool.path, '.staging/clone-1234/rootfs'), { recursive: true });
    await mkdir(join(pool.path, '.trash/5678/rootfs'), { recursive: true });
    await mkdir(join(pool.path, 'images', `${image.fingerprint}.half-made`));
    driver = makeDriver();
    await driver.pools.mount(pool);
    await driver.settled(pool);
    expect(await readdir(join(pool.path, '.staging'))).toEqual([]);
    expect(await readdir(join(pool.path, '.trash'))).toEqual([]);
    // The finished image is still there and used: no need to read the file again.
    expect(await readdir(join(pool.path, 'images'))).toEqual([image.fingerprint]);
    await driver.images.createVolume(pool, container('c2'), { ...image, metadataPath: '/nowhere' }, ignore, never);
  });

  test('when the disk is full', async () => {
    const small = join(work, 'small');
    await mkdir(small);
    await exec('mount', ['-t', 'tmpfs', '-o', 'size=1m', 'incus-ts-small', small]);
    const tiny: PoolSpec = { name: 'tiny', driver: 'dir', config: { source: small }, path: join(incusDir, 'storage-pools/tiny') };
    try {
      await driver.pools.create(tiny);
      const launching = driver.images.createVolume(tiny, container('c1'), image, ignore, never);
      await expect(launching).rejects.toThrow('run out of disk space');
      await driver.settled(tiny);
      expect(await readdir(join(tiny.path, '.staging'))).toEqual([]);
      await driver.pools.delete(tiny);
    } finally {
      await exec('umount', ['-l', small]);
    }
  });
});

test('a directory that members share has the volumes of all, and goes with the last', async () => {
  const source = await mkdtemp(join(work, 'shared-'));
  const [one, two] = ['1', '2'].map(
    (member): PoolSpec => ({
      name: 's',
      driver: 'dir',
      config: { source, 'dir.shared': 'true' },
      path: join(incusDir, `storage-pools/of-${member}`),
      member,
    }),
  ) as [PoolSpec, PoolSpec];
  const other = makeDriver();
  await driver.pools.create(one);
  await other.pools.create(two);
  await driver.images.createVolume(one, container('c1'), image, ignore, never);
  await mkdir(join(source, '.members/1/.staging/under-way'));
  // A start of one daemon clears away what it left itself.
  await other.pools.unmount(two);
  await other.pools.mount(two);
  expect(await readdir(join(source, '.members/1/.staging'))).toContain('under-way');
  expect(await other.volumes.exists(two, container('c1'))).toBe(true);

  await driver.pools.delete(one);
  expect(await readdir(join(two.path, 'containers'))).toEqual(['c1']);
  await expect(other.pools.delete(two)).rejects.toThrow('in use');
  await other.volumes.delete(two, container('c1'));
  await other.pools.delete(two);
  expect(await readdir(source)).toEqual([]);
});

describe('spare clones', () => {
  beforeEach(async () => {
    driver = makeDriver(1);
    await driver.pools.create(pool);
  });
  const spares = async (): Promise<string[]> => (await readdir(join(pool.path, '.staging'))).filter((name) => name.startsWith('spare-'));
  const quiet = async (): Promise<void> => {
    const settled = driver.settled(pool);
    // The sleep may not have begun yet.
    for (let done = false; !done;) {
      clock.wake();
      done = await Promise.race([settled.then(() => true), new Promise<boolean>((resolve) => setImmediate(() => resolve(false)))]);
    }
  };

  test('are made when it is quiet, used once, and are whole', async () => {
    await launch('c1');
    expect(await spares()).toEqual([]);
    await quiet();
    const [spare] = await spares();
    const inode = (await stat(join(pool.path, '.staging', spare ?? ''))).ino;
    await launch('c2');
    const path = driver.volumes.path(pool, container('c2'));
    expect((await stat(path)).ino).toBe(inode);
    expect(await modeOf(path)).toBe(0o100);
    expect((await readdir(join(path, 'rootfs/bin'))).length).toBeGreaterThan(10);
    expect(await spares()).toEqual([]);
    await launch('c3');
    expect((await stat(driver.volumes.path(pool, container('c3')))).ino).not.toBe(inode);
  });

  test('go with their image, with the pool and with the daemon', async () => {
    await launch('c1');
    await quiet();
    expect(await spares()).toHaveLength(1);
    await driver.images.delete(pool, image.fingerprint);
    expect(await spares()).toEqual([]);
    await launch('c2');
    await quiet();
    expect(await spares()).toHaveLength(1);
    await driver.stop();
    expect(await spares()).toEqual([]);
    for (const name of ['c1', 'c2']) await driver.volumes.delete(pool, container(name));
    await driver.pools.delete(pool);
    expect(await readdir(join(incusDir, 'storage-pools'))).toEqual([]);
  });
});
