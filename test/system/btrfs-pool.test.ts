import { execFile } from 'node:child_process';
import { existsSync } from 'node:fs';
import { chown, lstat, mkdir, mkdtemp, readdir, readFile, rename, rm, stat, symlink, truncate, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, jest, test } from '@jest/globals';
import { BTRFS, btrfsDriver } from '@incus/drivers/storage/btrfs/btrfs.driver.js';
import { dirDriver } from '@incus/drivers/storage/dir/dir.driver.js';
import type { TreeDriver } from '@incus/drivers/storage/tree-driver/tree.driver.js';
import type { ImageFiles } from '@incus/drivers/storage/contract/images.js';
import type { PoolSpec, SnapshotRef, VolumeSpec } from '@incus/drivers/storage/contract/specs.js';
import { loopDevicesOf, whyNoBtrfs } from '../fixtures/btrfs.js';
import { busyboxImage } from '../fixtures/images/images.js';
import { describeUnless } from '../fixtures/skip.js';

const SIDECAR = join(import.meta.dirname, '../../.build/native/incus-sidecar');

/** The driver for btrfs on real file systems in loop files. Needs root. */

// Every test makes file systems, and everything that is removed is waited for.
jest.setTimeout(240_000);

const reason = whyNoBtrfs();
const onBtrfs = describeUnless(reason);
const exec = promisify(execFile);
const never = new AbortController().signal;
const ignore = (): void => undefined;
const MIB = 1024 ** 2;

let work: string;
let image: ImageFiles;
let incusDir: string;
let pool: PoolSpec;
let driver: TreeDriver;
const problems: string[] = [];
const extraPools: PoolSpec[] = [];

const onProblem = (what: string, error: unknown): void => void problems.push(`${what}: ${String(error)}`);
async function makeDriver(): Promise<TreeDriver> {
  const options = {
    clock: { nowMs: () => 0, sleep: () => new Promise<void>(() => undefined) },
    copier: undefined,
    sidecar: SIDECAR,
    onProblem,
  };
  const made = await BTRFS.load(options);
  if (made === undefined) throw new Error('the tools are there but do not work');
  return btrfsDriver(made.version, options);
}

/** A pool in a loop file of its own, with what the driver fills in. */
async function makePool(name: string, config: Record<string, string> = { size: '256MiB' }): Promise<PoolSpec> {
  const asked: PoolSpec = { name, driver: 'btrfs', config, path: join(incusDir, 'storage-pools', name) };
  const filled = { ...asked, config: { ...config, ...(await driver.pools.fillConfig(asked)) } };
  return { ...filled, config: await driver.pools.create(filled) };
}

const c1: VolumeSpec = { type: 'container', diskName: 'c1', config: {} };
const s: SnapshotRef = { type: 'container', diskName: 'c1', snapshot: 's' };
const launch = (volume: VolumeSpec): Promise<void> => driver.images.createVolume(pool, volume, image, ignore, never);
const inPool = (...path: string[]): string => join(pool.path, ...path);
const file = (): string => inPool('containers/c1/rootfs/file');
const read = (path: string): Promise<string> => readFile(path, 'utf8');
const btrfs = (...args: string[]): Promise<unknown> => exec('btrfs', args);
const makeSubvolume = (path: string): Promise<unknown> => btrfs('subvolume', 'create', path);
const isReadOnly = async (path: string): Promise<boolean> =>
  (await exec('btrfs', ['property', 'get', '-t', 'subvol', path, 'ro'])).stdout.trim() === 'ro=true';
const isSubvolume = async (path: string): Promise<boolean> => (await stat(path)).ino === 256;
const fill = (path: string, mib: number): Promise<unknown> =>
  exec('dd', ['if=/dev/zero', `of=${path}`, 'bs=1M', `count=${mib}`, 'conv=fsync']);

/** a (writable), a/b (read-only), a/b/c (writable): as a container may nest them. */
async function nest(): Promise<void> {
  const root = inPool('containers/c1/rootfs');
  for (const path of ['a', 'a/b', 'a/b/c']) {
    await makeSubvolume(join(root, path));
    await writeFile(join(root, path, 'file'), path);
  }
  await btrfs('property', 'set', '-t', 'subvol', join(root, 'a/b'), 'ro', 'true');
}

async function expectNested(root: string): Promise<void> {
  for (const path of ['a', 'a/b', 'a/b/c']) {
    expect([path, await isSubvolume(join(root, path)), await read(join(root, path, 'file'))]).toEqual([path, true, path]);
    expect([path, await isReadOnly(join(root, path))]).toEqual([path, path === 'a/b']);
  }
}

onBtrfs('the btrfs driver', () => {
  beforeAll(async () => {
    work = await mkdtemp(join(tmpdir(), 'incus-ts-btrfs-'));
    const made = await busyboxImage(join(work, 'image'), { compression: 'none' });
    image = { fingerprint: made.fingerprint, metadataPath: made.metadataPath, rootfsPath: undefined };
  }, 60_000);
  afterAll(async () => {
    await rm(work, { recursive: true, force: true });
  });
  beforeEach(async () => {
    problems.length = 0;
    incusDir = await mkdtemp(join(work, 'incus-'));
    driver = await makeDriver();
    pool = await makePool('p1');
  });
  afterEach(async () => {
    for (const one of [...extraPools.splice(0), pool]) await driver.pools.unmount(one);
    expect([problems, loopDevicesOf(incusDir)]).toEqual([[], []]);
    await rm(incusDir, { recursive: true, force: true });
  });

  describe('pools', () => {
    test('are laid out as the stock ones, in a file of exactly the size asked for, and leave nothing', async () => {
      const folders = ['buckets', 'containers', 'containers-snapshots', 'custom', 'custom-snapshots', 'images', 'virtual-machines'];
      expect((await readdir(pool.path)).filter((name) => !name.startsWith('.')).sort()).toEqual([...folders, 'virtual-machines-snapshots']);
      expect(pool.config).toEqual({ source: join(incusDir, 'disks/p1.img'), size: '256MiB', 'volatile.initial_source': '' });
      expect((await stat(join(incusDir, 'disks/p1.img'))).size).toBe(256 * MIB);
      expect((await lstat(pool.path)).mode & 0o7777).toBe(0o711);
      const { space, inodes } = await driver.pools.resources(pool);
      expect([space.total, inodes]).toEqual([256 * MIB, { used: 0, total: 0 }]);
      await expect(driver.pools.create(pool)).rejects.toThrow('already exists');
      await launch(c1);
      await expect(driver.pools.delete(pool)).rejects.toThrow('The storage pool is currently in use');
      await driver.volumes.delete(pool, c1);
      await driver.pools.delete(pool);
      await driver.pools.delete(pool);
      expect([await readdir(join(incusDir, 'disks')), await readdir(join(incusDir, 'storage-pools'))]).toEqual([[], []]);
    });

    test('that cannot be made leave nothing', async () => {
      await expect(makePool('p2', { size: '1MiB' })).rejects.toThrow('Failed to format sparse file');
      await expect(makePool('p2', { source: join(work, 'missing/foo') })).rejects.toThrow('btrfs subvolume create');
      await expect(makePool('p2', { source: '/usr/share' })).rejects.toThrow('does not reside on a btrfs filesystem');
      await expect(makePool('p2', { source: join(incusDir, 'x') })).rejects.toThrow('Only allowed source path under');
      await expect(makePool('p2', { size: '256MiB', 'btrfs.mount_options': 'nonsense' })).rejects.toThrow('mount');
      expect([await readdir(join(incusDir, 'disks')), await readdir(join(incusDir, 'storage-pools'))]).toEqual([['p1.img'], ['p1']]);
    });

    test('that a crash left half made are removed, unless they hold something', async () => {
      const path = join(incusDir, 'storage-pools/p2');
      const loop = join(incusDir, 'disks/p2.img');
      const half: PoolSpec = { name: 'p2', driver: 'btrfs', config: { source: loop, size: '256MiB' }, path };
      const gone = async (): Promise<void> => {
        await driver.pools.abandon(half);
        expect([existsSync(path), existsSync(loop), loopDevicesOf(incusDir).length]).toEqual([false, false, 1]);
      };
      await gone();
      await mkdir(path);
      await gone();
      await writeFile(loop, '');
      await truncate(loop, 256 * MIB);
      await gone();
      await driver.pools.create(half);
      await driver.pools.unmount(half);
      await gone();
      await driver.pools.create(half);
      await gone();
      await driver.pools.create(half);
      await driver.volumes.create(half, c1, never);
      await driver.pools.unmount(half);
      await expect(driver.pools.abandon(half)).rejects.toThrow('in use');
      await driver.volumes.delete(half, c1);
      await gone();
    });

    test('are found again by another driver, mounted or not', async () => {
      await launch(c1);
      await driver.settled(pool);
      await driver.stop();
      driver = await makeDriver();
      await driver.pools.mount(pool);
      await launch({ ...c1, diskName: 'c2' });
      await driver.pools.unmount(pool);
      expect([existsSync(inPool('containers')), loopDevicesOf(incusDir)]).toEqual([false, []]);
      await driver.pools.mount(pool);
      expect(await driver.volumes.exists(pool, c1)).toBe(true);
    });

    test('grow, and take over mount options while they are used', async () => {
      const before = pool.config;
      pool = { ...pool, config: { ...before, size: '512MiB', 'btrfs.mount_options': 'noatime,user_subvol_rm_allowed' } };
      await driver.pools.update(pool, before);
      expect((await driver.pools.resources(pool)).space.total).toBe(512 * MIB);
      expect(await readFile('/proc/self/mountinfo', 'utf8')).toMatch(new RegExp(`${pool.path} rw,noatime`));
    });

    test('on a subvolume that is there use it and give it back empty', async () => {
      const outer = pool;
      const elsewhere = join(work, 'elsewhere');
      await mkdir(elsewhere);
      await exec('mount', ['--bind', pool.path, elsewhere]);
      await makeSubvolume(inPool('foo'));
      await makeSubvolume(inPool('foo/bar'));
      await expect(makePool('p2', { source: join(elsewhere, 'foo') })).rejects.toThrow('Requested btrfs subvolume exists but is not empty');
      await btrfs('subvolume', 'delete', inPool('foo/bar'));
      await expect(makePool('p2', { source: inPool('foo') })).rejects.toThrow('Only allowed source path under');
      for (const source of [join(elsewhere, 'foo'), join(elsewhere, 'new')]) {
        pool = await makePool('p2', { source });
        await launch(c1);
        await makeSubvolume(inPool('containers/c1/rootfs/inner'));
        await driver.snapshots.create(pool, s, never);
        expect(await isSubvolume(join(source, 'containers-snapshots/c1/s/rootfs/inner'))).toBe(true);
        await driver.snapshots.delete(pool, s);
        await driver.volumes.delete(pool, c1);
        await driver.pools.delete(pool);
        pool = outer;
        expect(await readdir(source)).toEqual([]);
      }
      await exec('umount', [elsewhere]);
    });

    test('of the daemon itself on btrfs are a subvolume', async () => {
      const outer = pool;
      const path = inPool('incus/storage-pools/p2');
      await mkdir(inPool('incus/storage-pools'), { recursive: true });
      const inner: PoolSpec = { name: 'p2', driver: 'btrfs', config: { source: path }, path };
      await driver.pools.create(inner);
      expect(await isSubvolume(path)).toBe(true);
      await driver.volumes.create(inner, c1, never);
      await driver.volumes.delete(inner, c1);
      await driver.pools.delete(inner);
      expect(await readdir(join(outer.path, 'incus/storage-pools'))).toEqual([]);
    });
  });

  describe('volumes', () => {
    test('are subvolumes, closed to others, cloned from an image that nobody can write to', async () => {
      await launch(c1);
      await driver.settled(pool);
      const unpacked = inPool('images', image.fingerprint);
      expect([await isSubvolume(unpacked), await isReadOnly(unpacked)]).toEqual([true, true]);
      expect([await isSubvolume(inPool('containers/c1')), await isReadOnly(inPool('containers/c1'))]).toEqual([true, false]);
      await driver.volumes.prepare(pool, c1, 1_000_000);
      const { mode, uid, gid } = await lstat(inPool('containers/c1'));
      expect([mode & 0o7777, uid, gid]).toEqual([0o100, 1_000_000, 0]);
      expect(existsSync(inPool('containers/c1/rootfs/bin/busybox'))).toBe(true);
      await expect(launch(c1)).rejects.toThrow('already exists');
      await driver.images.delete(pool, image.fingerprint);
      expect(existsSync(unpacked)).toBe(false);
      await launch({ ...c1, diskName: 'c2' });
    });

    test('that cannot be finished leave nothing', async () => {
      const failing = (): Promise<void> => Promise.reject(new Error('no such luck'));
      await expect(driver.volumes.create(pool, c1, never, failing)).rejects.toThrow('no such luck');
      expect([await readdir(inPool('containers')), await readdir(inPool('.staging'))]).toEqual([[], []]);
    });

    test('hold no more than they may, also restored, and tell how much that is', async () => {
      expect(await driver.volumes.usageBytes(pool, c1).catch(() => 'missing')).toBeUndefined();
      await driver.volumes.create(pool, { ...c1, config: { size: '20MiB' } }, never);
      await expect(fill(inPool('containers/c1/rootfs/big'), 40)).rejects.toThrow('Disk quota exceeded');
      await rm(inPool('containers/c1/rootfs/big'));
      await driver.snapshots.create(pool, s, never);
      await driver.snapshots.restore(pool, s, never);
      await driver.volumes.finishRestore(pool, c1);
      await expect(fill(inPool('containers/c1/rootfs/big'), 40)).rejects.toThrow('Disk quota exceeded');
      await driver.volumes.setSize(pool, { ...c1, config: { size: `${100 * MIB}` } });
      await fill(inPool('containers/c1/rootfs/big'), 40);
      await btrfs('filesystem', 'sync', pool.path);
      expect(await driver.volumes.usageBytes(pool, c1)).toBeGreaterThan(40 * MIB - 1);
      await driver.volumes.setSize(pool, { ...c1, config: {} });
      await fill(inPool('containers/c1/rootfs/bigger'), 80);
    });

    test('go with all that containers nested in them, whatever it is called', async () => {
      await launch(c1);
      await nest();
      await makeSubvolume(inPool('containers/c1/rootfs/with space'));
      await makeSubvolume(inPool('containers/c1/rootfs/x\nID 5 gen 1 parent 256 top level 5 path ..'));
      await driver.volumes.create(pool, { ...c1, diskName: 'c2' }, never);
      await driver.volumes.delete(pool, c1);
      await driver.volumes.delete(pool, c1);
      expect([await readdir(inPool('containers')), await readdir(inPool('.trash'))]).toEqual([['c2'], []]);
    });

    test('for custom use keep owner and mode when they are copied', async () => {
      const custom: VolumeSpec = { type: 'custom', diskName: 'default_v', config: { 'initial.uid': '7', 'initial.mode': '750' } };
      await driver.volumes.create(pool, custom, never);
      await chown(inPool('custom/default_v'), 8, 9);
      await driver.volumes.copy(pool, { ...custom, diskName: 'default_w' }, { pool, from: custom }, never);
      const { mode, uid, gid } = await lstat(inPool('custom/default_w'));
      expect([mode & 0o7777, uid, gid]).toEqual([0o750, 8, 9]);
    });
  });

  describe('snapshots', () => {
    beforeEach(async () => {
      await launch(c1);
      await writeFile(file(), 'then');
    });

    test('are read-only, hold what was, and go without a trace', async () => {
      await driver.snapshots.create(pool, s, never);
      await writeFile(file(), 'now');
      expect(await read(inPool('containers-snapshots/c1/s/rootfs/file'))).toBe('then');
      await expect(writeFile(inPool('containers-snapshots/c1/s/rootfs/file'), 'x')).rejects.toThrow('EROFS');
      await expect(driver.snapshots.create(pool, s, never)).rejects.toThrow('already exists');
      await driver.snapshots.rename(pool, s, 't');
      expect(await driver.snapshots.list(pool, c1)).toEqual(['t']);
      await driver.volumes.rename(pool, c1, { ...c1, diskName: 'c2' });
      await driver.volumes.rename(pool, { ...c1, diskName: 'c2' }, c1);
      await expect(driver.volumes.delete(pool, c1)).rejects.toThrow('Cannot remove a volume that has snapshots');
      await driver.snapshots.delete(pool, { ...s, snapshot: 't' });
      await driver.snapshots.delete(pool, { ...s, snapshot: 't' });
      expect(await readdir(inPool('containers-snapshots'))).toEqual([]);
    });

    test('and their restore and copies hold nested subvolumes with their property', async () => {
      await nest();
      await driver.snapshots.create(pool, s, never);
      expect(await isReadOnly(inPool('containers-snapshots/c1/s'))).toBe(true);
      await expectNested(inPool('containers-snapshots/c1/s/rootfs'));
      await driver.snapshots.restore(pool, s, never);
      await driver.volumes.finishRestore(pool, c1);
      await expectNested(inPool('containers/c1/rootfs'));
      const c2 = { ...c1, diskName: 'c2' };
      await driver.volumes.copy(pool, c2, { pool, from: s }, never);
      await expectNested(inPool('containers/c2/rootfs'));
      await driver.snapshots.delete(pool, s);
      expect([await readdir(inPool('.trash')), await readdir(inPool('.former')), await readdir(inPool('.staging'))]).toEqual([[], [], []]);
    });

    test('are restored, and a restore can be taken back, also after a crash between its steps', async () => {
      await driver.snapshots.create(pool, s, never);
      await writeFile(file(), 'now');
      await driver.snapshots.restore(pool, s, never);
      expect(await read(file())).toBe('then');
      await driver.volumes.undoRestore(pool, c1);
      expect(await read(file())).toBe('now');
      await driver.stop();
      await rename(inPool('containers/c1'), inPool('.former/containers.c1'));
      await makeSubvolume(inPool('.staging/left'));
      await makeSubvolume(inPool('.trash/left'));
      driver = await makeDriver();
      await driver.pools.mount(pool);
      expect([await read(file()), await readdir(inPool('.staging')), await readdir(inPool('.trash'))]).toEqual(['now', [], []]);
    });

    test('of a container that puts links in the way of the copier do not reach what they lead to', async () => {
      // A nested subvolume of that name is listed, but in its place is a link to somebody else's.
      await driver.volumes.create(pool, { ...c1, diskName: 'victim' }, never);
      await makeSubvolume(inPool('containers/c1/rootfs/a'));
      await makeSubvolume(inPool('containers/c1/rootfs/a/b'));
      await driver.snapshots.create(pool, s, never);
      await driver.snapshots.delete(pool, s);
      await rename(inPool('containers/c1/rootfs/a'), inPool('containers/c1/rootfs/z'));
      await symlink(inPool('containers/victim'), inPool('containers/c1/rootfs/a'));
      await driver.snapshots.create(pool, s, never);
      expect((await lstat(inPool('containers-snapshots/c1/s/rootfs/a'))).isSymbolicLink()).toBe(true);
      expect(await readdir(inPool('containers/victim'))).toEqual(['rootfs']);
    });
  });

  describe('copies', () => {
    test('to another pool of the kind are sent, with all that is nested, and leave nothing on the way', async () => {
      await launch(c1);
      await writeFile(file(), 'then');
      await nest();
      await driver.snapshots.create(pool, s, never);
      const other = await makePool('p2');
      extraPools.push(other);
      await driver.volumes.copy(other, c1, { pool, from: c1 }, never);
      await driver.snapshots.create(other, s, never, { pool, from: s });
      const copied = join(other.path, 'containers/c1/rootfs');
      await expectNested(copied);
      await expectNested(join(other.path, 'containers-snapshots/c1/s/rootfs'));
      expect([await read(join(copied, 'file')), await isReadOnly(join(other.path, 'containers/c1'))]).toEqual(['then', false]);
      expect(await isReadOnly(join(other.path, 'containers-snapshots/c1/s'))).toBe(true);
      for (const one of [pool, other]) expect(await readdir(join(one.path, '.staging'))).toEqual([]);
      await driver.snapshots.delete(other, s);
      await driver.volumes.delete(other, c1);
      await driver.pools.delete(other);
    });

    test('that do not fit fail in words and leave nothing', async () => {
      await driver.volumes.create(pool, c1, never);
      await exec('dd', ['if=/dev/urandom', `of=${file()}`, 'bs=1M', 'count=120']);
      const other = await makePool('p2', { size: '128MiB' });
      extraPools.push(other);
      await expect(driver.volumes.copy(other, c1, { pool, from: c1 }, never)).rejects.toThrow('No space left on device');
      expect([await readdir(join(other.path, 'containers')), await readdir(join(other.path, '.staging'))]).toEqual([[], []]);
      expect(await readdir(inPool('.staging'))).toEqual([]);
    });

    test('to and from directories keep content', async () => {
      const dir = dirDriver({
        clock: { nowMs: () => 0, sleep: () => new Promise(() => undefined) },
        copier: undefined,
        sidecar: SIDECAR,
        spares: { countMax: 0, quietMs: 100 },
        onProblem,
      });
      const path = join(incusDir, 'storage-pools/d1');
      const plain: PoolSpec = { name: 'd1', driver: 'dir', config: { source: path }, path };
      await dir.pools.create(plain);
      await launch(c1);
      await writeFile(file(), 'then');
      await makeSubvolume(inPool('containers/c1/rootfs/a'));
      await writeFile(inPool('containers/c1/rootfs/a/file'), 'a');
      await dir.volumes.copy(plain, c1, { pool, from: c1 }, never);
      expect(await read(join(path, 'containers/c1/rootfs/a/file'))).toBe('a');
      const c2 = { ...c1, diskName: 'c2' };
      await driver.volumes.copy(pool, c2, { pool: plain, from: c1 }, never);
      await driver.snapshots.create(pool, { ...s, diskName: 'c2' }, never, { pool: plain, from: c1 });
      expect(await read(inPool('containers/c2/rootfs/file'))).toBe('then');
      expect([await isSubvolume(inPool('containers/c2')), await isReadOnly(inPool('containers-snapshots/c2/s'))]).toEqual([true, true]);
      await dir.stop();
    });
  });

  describe('streams', () => {
    const send = async (folder: string): Promise<void> => {
      await mkdir(folder);
      await driver.backups!.send(pool, c1, { snapshots: ['s'], extraFiles: { 'backup.yaml': 'x' }, folder, signal: never });
    };
    const receive = (target: PoolSpec, folder: string): Promise<void> =>
      driver.backups!.receive(target, c1, { snapshots: ['s'], folder, signal: never });

    beforeEach(async () => {
      await launch(c1);
      await writeFile(file(), 'then');
      await nest();
      await driver.snapshots.create(pool, s, never);
      await writeFile(file(), 'now');
    });

    test('hold a volume and its snapshots with all that is nested', async () => {
      const folder = join(incusDir, 'streams');
      await send(folder);
      expect(await readdir(inPool('.staging'))).toEqual([]);
      const other = await makePool('p2');
      extraPools.push(other);
      await receive(other, folder);
      const [volume, snapshot] = [join(other.path, 'containers/c1'), join(other.path, 'containers-snapshots/c1/s')];
      expect([await read(join(volume, 'rootfs/file')), await read(join(snapshot, 'rootfs/file'))]).toEqual(['now', 'then']);
      expect([await isReadOnly(volume), await isReadOnly(snapshot), existsSync(join(volume, 'backup.yaml'))]).toEqual([false, true, false]);
      await expectNested(join(volume, 'rootfs'));
      await expectNested(join(snapshot, 'rootfs'));
      expect((await lstat(snapshot)).mode & 0o7777).toBe(0o100);
      await expect(receive(other, folder)).rejects.toThrow('already exists');
    });

    test('that are damaged, incomplete or none are refused without residue', async () => {
      const intact = join(incusDir, 'intact');
      await send(intact);
      const other = await makePool('p2');
      extraPools.push(other);
      const damages: ((folder: string) => Promise<void>)[] = [
        (folder) => rm(join(folder, 'container_rootfs-a.bin')),
        (folder) => rm(join(folder, 'snapshots/s.bin')),
        (folder) => truncate(join(folder, 'snapshots/s.bin'), 100_000),
        (folder) => writeFile(join(folder, 'container.bin'), 'no stream'),
        (folder) => writeFile(join(folder, 'container.bin'), ''),
        (folder) => writeFile(join(folder, 'optimized_header.yaml'), 'subvolumes: []'),
      ];
      for (const [index, damage] of damages.entries()) {
        const folder = join(incusDir, `damaged-${index}`);
        await exec('cp', ['-r', intact, folder]);
        await damage(folder);
        await expect(receive(other, folder)).rejects.toThrow();
        const left = await Promise.all(
          ['containers', 'containers-snapshots', '.staging', '.trash'].map((name) => readdir(join(other.path, name))),
        );
        expect([index, ...left]).toEqual([index, [], [], [], []]);
      }
    });
  });

  test('a pool on a whole disk is found again by whatever name the disk has', async () => {
    const attach = async (name: string): Promise<string> => {
      await exec('truncate', ['--size', '256M', join(work, name)]);
      return (await exec('losetup', ['--find', '--show', join(work, name)])).stdout.trim();
    };
    const devices = [await attach('disk')];
    try {
      const [device = ''] = devices;
      // As the names in /dev/disk/by-id are.
      await exec('ln', ['-s', device, join(work, 'disk-link')]);
      const made = await makePool(`whole-${process.pid}`, { source: join(work, 'disk-link') });
      expect(made.config['source']).toMatch(/^[0-9a-f-]{36}$/);
      await writeFile(join(made.path, 'mark'), 'mine');
      await driver.pools.unmount(made);
      await exec('losetup', ['--detach', device]);
      // Another disk gets the name that was free.
      devices.splice(0, 1, await attach('stranger'), await attach('disk'));
      // By its number, and by the name that older daemons remember.
      for (const source of [made.config['source'] ?? '', device]) {
        const known = { ...made, config: { ...made.config, source } };
        await driver.pools.mount(known);
        expect(await read(join(made.path, 'mark'))).toBe('mine');
        await driver.pools.unmount(known);
      }
    } finally {
      for (const device of devices) await exec('losetup', ['--detach', device]);
    }
  });

  test('a pool whose file is smaller than its file system is unavailable, not damaged', async () => {
    await driver.pools.unmount(pool);
    await truncate(join(incusDir, 'disks/p1.img'), 16 * MIB);
    await expect(driver.pools.mount(pool)).rejects.toThrow('mount');
    await truncate(join(incusDir, 'disks/p1.img'), 256 * MIB);
  });
});
