/** What a pool has on its disk at the moment when its driver reports success. Needs root. */
import { execFileSync } from 'node:child_process';
import { mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import type { PoolSpec, VolumeSpec } from '@incus/drivers/storage/contract/specs.js';
import { dirDriver } from '@incus/drivers/storage/dir/dir.driver.js';

const never = new AbortController().signal;
const work = mkdtempSync(join(tmpdir(), 'incus-ts-power-cut-'));
const [disk, mounted, afterCut] = [join(work, 'disk'), join(work, 'mounted'), join(work, 'after')];
const pool: PoolSpec = { name: 'pool', driver: 'dir', config: { source: join(mounted, 'pool') }, path: join(mounted, 'pool') };
const driver = dirDriver({
  clock: { nowMs: () => 0, sleep: () => new Promise(() => undefined) },
  copier: undefined,
  sidecar: join(import.meta.dirname, '../../.build/native/incus-sidecar'),
  spares: { countMax: 0, quietMs: 100 },
  onProblem: (what, cause) => {
    throw new Error(what, { cause });
  },
});
const run = (program: string, ...args: string[]): void => void execFileSync(program, args);
const volume = (diskName: string): VolumeSpec => ({ type: 'custom', diskName, config: {} });

/** Mounts a copy of the disk, which lacks what is only in the page cache of the file system. */
function readAfterPowerCut<T>(read: (volumes: string) => T): T {
  run('cp', '--sparse=always', disk, `${disk}.cut`);
  run('mount', '-o', 'loop', `${disk}.cut`, afterCut);
  try {
    return read(join(afterCut, 'pool/custom'));
  } finally {
    run('umount', afterCut);
    rmSync(`${disk}.cut`);
  }
}

beforeAll(async () => {
  for (const directory of [mounted, afterCut]) mkdirSync(directory);
  run('truncate', '-s', '64M', disk);
  run('mkfs.ext4', '-q', disk);
  run('mount', '-o', 'loop,commit=600', disk, mounted);
  await driver.pools.create(pool);
  await driver.pools.mount(pool);
});
afterAll(async () => {
  await driver.stop();
  run('umount', '--recursive', '--lazy', mounted);
  rmSync(work, { recursive: true });
});

test('a renamed volume has its new name after a power cut', async () => {
  await driver.volumes.create(pool, volume('default_old'), never);
  run('sync', '--file-system', mounted);
  await driver.volumes.rename(pool, volume('default_old'), volume('default_new'));
  expect(readAfterPowerCut((volumes) => readdirSync(volumes))).toEqual(['default_new']);
});

test('a new volume and its snapshot have their files after a power cut, once their pool is synced', async () => {
  const made = volume('default_made');
  await driver.volumes.create(pool, made, never, async (directory) => writeFileSync(join(directory, 'file'), 'content'));
  await driver.snapshots.create(pool, { ...made, snapshot: 's' }, never);
  await driver.pools.sync?.(pool);
  const files = ['default_made/file', '../custom-snapshots/default_made/s/file'];
  expect(readAfterPowerCut((volumes) => files.map((file) => readFileSync(join(volumes, file), 'utf8')))).toEqual(['content', 'content']);
});

test('a restored volume has its new content after a power cut, before the former one is deleted', async () => {
  const [restored, file] = [volume('default_restored'), 'default_restored/file'];
  await driver.volumes.create(pool, restored, never);
  writeFileSync(join(pool.path, 'custom', file), 'of the snapshot');
  await driver.snapshots.create(pool, { ...restored, snapshot: 's' }, never);
  writeFileSync(join(pool.path, 'custom', file), 'later');
  run('sync', '--file-system', mounted);
  await driver.snapshots.restore(pool, { ...restored, snapshot: 's' }, never);
  expect(readAfterPowerCut((volumes) => readFileSync(join(volumes, file), 'utf8'))).toBe('of the snapshot');
});
