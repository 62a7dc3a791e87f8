import { access, lstat, mkdir, mkdtemp, readdir, readFile, rename, rm, symlink, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, test } from '@jest/globals';
import type { Clock } from '@incus/base/clock.js';
import { dirDriver } from '@incus/drivers/storage/dir/dir.driver.js';
import type { TreeDriver } from '@incus/drivers/storage/tree-driver/tree.driver.js';
import type { PoolSpec, SnapshotRef, VolumeSpec } from '@incus/drivers/storage/contract/specs.js';

const SIDECAR = join(import.meta.dirname, '../../.build/native/incus-sidecar');

/** Snapshots of directory pools on a real file system. Needs root. */

const never = new AbortController().signal;
const clock: Clock = { nowMs: () => 0, sleep: () => new Promise(() => undefined) };
const makeDriver = (): TreeDriver =>
  dirDriver({
    clock,
    copier: undefined,
    sidecar: SIDECAR,
    spares: { countMax: 0, quietMs: 100 },
    onProblem: (what, error) => {
      throw new Error(`${what}: ${String(error)}`);
    },
  });

let work: string;
let driver: TreeDriver;
let pool: PoolSpec;
const c1: VolumeSpec = { type: 'container', diskName: 'c1', config: {} };
const s: SnapshotRef = { type: 'container', diskName: 'c1', snapshot: 's' };
const exists = (path: string): Promise<boolean> =>
  access(path).then(
    () => true,
    () => false,
  );
const inPool = (...path: string[]): string => join(pool.path, ...path);
const file = (): string => inPool('containers/c1/rootfs/file');
const read = (path: string): Promise<string> => readFile(path, 'utf8');

const poolAt = (name: string): PoolSpec => ({
  name,
  driver: 'dir',
  config: { source: join(work, name) },
  path: join(work, name),
});

beforeEach(async () => {
  work = await mkdtemp(join(tmpdir(), 'incus-ts-dirsnap-'));
  driver = makeDriver();
  pool = poolAt('pool');
  await driver.pools.create(pool);
  await driver.volumes.create(pool, c1, never);
  await writeFile(file(), 'then');
  await symlink('/etc/passwd', inPool('containers/c1/rootfs/link'));
  await driver.snapshots.create(pool, s, never);
  await writeFile(file(), 'now');
});

afterEach(async () => {
  await driver.stop();
  await rm(work, { recursive: true, force: true });
});

test('a snapshot is a whole copy, closed to others, and its folder comes and goes with it', async () => {
  expect(await read(inPool('containers-snapshots/c1/s/rootfs/file'))).toBe('then');
  expect((await lstat(inPool('containers-snapshots/c1/s/rootfs/link'))).isSymbolicLink()).toBe(true);
  expect((await lstat(inPool('containers-snapshots/c1'))).mode & 0o7777).toBe(0o700);
  expect((await lstat(inPool('containers-snapshots/c1/s'))).mode & 0o7777).toBe(0o100);
  await expect(driver.snapshots.create(pool, s, never)).rejects.toThrow('already exists');
  await driver.snapshots.rename(pool, s, 't');
  expect(await driver.snapshots.list(pool, c1)).toEqual(['t']);
  await expect(driver.volumes.delete(pool, c1)).rejects.toThrow('Cannot remove a volume that has snapshots');
  await driver.snapshots.delete(pool, { ...s, snapshot: 't' });
  await driver.snapshots.delete(pool, { ...s, snapshot: 't' });
  expect(await readdir(inPool('containers-snapshots'))).toEqual([]);
});

test.each(['..', '.', '', 'a/b', 'a\0b'])('a snapshot cannot be called %j', async (snapshot) => {
  await expect(driver.snapshots.create(pool, { ...s, snapshot }, never)).rejects.toThrow('Unusable snapshot name');
});

test('an aborted copy leaves nothing', async () => {
  const abort = new AbortController();
  abort.abort(new Error('stop'));
  await expect(driver.snapshots.create(pool, { ...s, snapshot: 't' }, abort.signal)).rejects.toThrow('stop');
  expect([await driver.snapshots.list(pool, c1), await readdir(inPool('.staging'))]).toEqual([['s'], []]);
});

describe('a restore', () => {
  test('replaces the content and can be taken back or finished, each more than once', async () => {
    await driver.snapshots.restore(pool, s, never);
    expect(await read(file())).toBe('then');
    await expect(driver.snapshots.restore(pool, s, never)).rejects.toThrow('An earlier restore was not finished');
    await driver.volumes.undoRestore(pool, c1);
    await driver.volumes.undoRestore(pool, c1);
    expect(await read(file())).toBe('now');
    await driver.snapshots.restore(pool, s, never);
    await driver.volumes.finishRestore(pool, c1);
    await driver.volumes.finishRestore(pool, c1);
    await driver.volumes.undoRestore(pool, c1);
    expect([await read(file()), await readdir(inPool('.former'))]).toEqual(['then', []]);
    await expect(driver.snapshots.restore(pool, { ...s, snapshot: 'nope' }, never)).rejects.toThrow('Snapshot not found');
  });

  test('cut off between its two renames is taken back when the pool is opened', async () => {
    await driver.stop();
    await rename(inPool('containers/c1'), inPool('.former/containers.c1'));
    driver = makeDriver();
    await driver.pools.mount(pool);
    expect([await read(file()), await readdir(inPool('.former'))]).toEqual(['now', []]);
  });

  test('cut off behind its renames waits for whoever knows which content is right', async () => {
    await driver.snapshots.restore(pool, s, never);
    await driver.stop();
    driver = makeDriver();
    await driver.pools.mount(pool);
    expect(await read(inPool('.former/containers.c1/rootfs/file'))).toBe('now');
    await driver.volumes.undoRestore(pool, c1);
    expect(await read(file())).toBe('now');
  });
});

describe('a rename cut off in the middle', () => {
  const c2 = { ...c1, diskName: 'c2' };

  test('is finished in either direction', async () => {
    await rename(inPool('containers/c1'), inPool('containers/c2'));
    await driver.volumes.finishRename(pool, c1, c2);
    await driver.volumes.finishRename(pool, c1, c2);
    expect([await exists(inPool('containers-snapshots/c2/s')), await exists(inPool('containers-snapshots/c1'))]).toEqual([true, false]);
    await rename(inPool('containers/c2'), inPool('containers/c1'));
    await driver.volumes.finishRename(pool, c2, c1);
    expect([await read(file()), await driver.snapshots.list(pool, c1)]).toEqual(['now', ['s']]);
  });

  test('does not touch a volume that had the other name all along', async () => {
    await driver.volumes.create(pool, c2, never);
    await mkdir(inPool('containers-snapshots/c2/theirs'), { recursive: true });
    await driver.snapshots.delete(pool, s);
    await driver.volumes.finishRename(pool, c2, c1);
    expect([await driver.snapshots.list(pool, c2), await exists(inPool('containers/c2'))]).toEqual([['theirs'], true]);
  });
});

test('volumes and snapshots are copied into another pool', async () => {
  const other = poolAt('other');
  await driver.pools.create(other);
  const copy = { ...c1, diskName: 'copy' };
  await driver.volumes.copy(other, copy, { pool, from: s }, never);
  await driver.snapshots.create(other, { ...s, diskName: 'copy', snapshot: 'x' }, never, { pool, from: c1 });
  expect([
    await read(join(other.path, 'containers/copy/rootfs/file')),
    await read(join(other.path, 'containers-snapshots/copy/x/rootfs/file')),
  ]).toEqual(['then', 'now']);
  await expect(driver.volumes.copy(other, copy, { pool, from: s }, never)).rejects.toThrow('already exists');
});
