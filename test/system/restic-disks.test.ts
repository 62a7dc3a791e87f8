/** What `saveDisk` makes restic store, stock restic checks and restores. */
import { execFileSync } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { mkdirSync, mkdtempSync, readdirSync, readFileSync, readlinkSync, rmSync, statSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, expect, test } from '@jest/globals';
import { fileDisk } from '@incus/drivers/disk/disk-file.js';
import type { DiskView } from '@incus/drivers/disk/disk-view.js';
import { BlockList } from '@incus/drivers/restic/block-list.js';
import { Restic } from '@incus/drivers/restic/restic.js';
import { findRestic } from '@incus/drivers/restic/restic-program.js';
import { restoreVolume } from '@incus/drivers/restic/restore-volume.js';
import { saveDisk, StaleBlockList } from '@incus/drivers/restic/save-disk.js';
import type { TreeEntry } from '@incus/drivers/restic/served-tree.js';
import { readSideFiles } from '@incus/drivers/restic/side-files.js';
import { viewOf } from '../fixtures/disk-view.js';
import { quickRepository } from '../fixtures/restic-repository.js';

const MIB = 1024 * 1024;
const folder = mkdtempSync(join(tmpdir(), 'restic-disks-'));
const order = { signal: new AbortController().signal, onProgress: () => undefined };
afterAll(() => rmSync(folder, { recursive: true }));

async function repository(name: string): Promise<{ restic: Restic; stock: (...args: string[]) => Buffer }> {
  const program = await findRestic(join(import.meta.dirname, '../../.build/native/incus-sidecar'));
  const [url, password, env] = [join(folder, name), 'secret', { PATH: process.env['PATH'] ?? '' }];
  await quickRepository(url, password);
  const access = {
    name,
    url,
    password,
    tags: [],
    variables: {},
    authority: '',
    sshKey: '',
    knownHosts: '',
    uploadRate: 0,
    downloadRate: 0,
  };
  return {
    restic: new Restic({ program, scratch: join(folder, 'scratch'), cache: join(folder, 'cache'), env }, access),
    stock: (...args) =>
      execFileSync(program.path, ['--no-cache', '--no-lock', '-r', url, ...args], {
        env: { RESTIC_PASSWORD: password, ...env },
        maxBuffer: Infinity,
      }),
  };
}

async function save(restic: Restic, view: DiskView, earlier?: BlockList, sideFiles: TreeEntry[] = []) {
  const blocks = await BlockList.of(view, earlier, order);
  const described = { labels: { host: 'v1', tags: ['incus'] }, index: 'name: v1\n', time: new Date().toISOString() };
  return { blocks, ...(await saveDisk(restic, { ...order, ...described, view, blocks, earlier, sideFiles })) };
}

test('a disk and the files beside it come back exactly, with holes; later only changed blocks are read', async () => {
  const { restic, stock } = await repository('first');
  const disk = Buffer.concat([randomBytes(2 * MIB), Buffer.alloc(20 * MIB + 4096), Buffer.alloc(MIB, 0xff), randomBytes(5000)]);
  const volume = join(folder, 'volume');
  mkdirSync(join(volume, 'tpm.a"b\\c\n'), { recursive: true, mode: 0o750 });
  writeFileSync(join(volume, 'tpm.a"b\\c\n/state'), 'keys', { mode: 0o640 });
  writeFileSync(join(volume, 'VARS.fd'), Buffer.alloc(3 * MIB, 3));
  writeFileSync(join(volume, 'empty'), '');
  symlinkSync('VARS.fd', join(volume, 'qemu.nvram'));
  const sideFiles = await readSideFiles(volume);
  const first = await save(restic, viewOf(disk), undefined, sideFiles);

  const changed = [4096, MIB, 9 * MIB].map((start) => ({ start, end: start + 4096 }));
  for (const { start } of changed) randomBytes(4096).copy(disk, start);
  const view = viewOf(disk, changed);
  const second = await save(restic, view, first.blocks, sideFiles);
  // Once for its hash, and once for restic.
  expect([second.added, view.readBytes]).toEqual([3 * 65_536, 2 * 3 * 65_536]);
  expect(stock('check', '--read-data').toString()).toContain('no errors were found');
  expect(stock('dump', 'latest', '/volume/root.img').equals(disk)).toBe(true);

  const directory = join(folder, 'restored');
  mkdirSync(directory);
  await restoreVolume(restic, { ...order, snapshot: second.id, directory, disk: { target: fileDisk(directory), bytes: disk.length } });
  expect(readFileSync(join(directory, 'root.img')).equals(disk)).toBe(true);
  expect(statSync(join(directory, 'root.img')).blocks * 512).toBeLessThan(4 * MIB);
  expect(readFileSync(join(directory, 'tpm.a"b\\c\n/state'), 'utf8')).toBe('keys');
  expect(statSync(join(directory, 'tpm.a"b\\c\n/state')).mode & 0o777).toBe(0o640);
  expect(readlinkSync(join(directory, 'qemu.nvram'))).toBe('VARS.fd');
  expect(readFileSync(join(directory, 'qemu.nvram')).equals(Buffer.alloc(3 * MIB, 3))).toBe(true);

  // A device gets its content as a stream.
  const [other, device] = [join(folder, 'other'), join(folder, 'device')];
  for (const path of [other, device]) mkdirSync(path);
  const target = { ...fileDisk(device), file: undefined };
  await restoreVolume(restic, { ...order, snapshot: second.id, directory: other, disk: { target, bytes: disk.length } });
  expect(readFileSync(join(device, 'root.img')).equals(disk)).toBe(true);
  expect(readdirSync(other)).not.toContain('root.img');
});

test('blocks that the repository lacks are read although they have not changed, and a wrong list or a failing disk stores nothing', async () => {
  const { restic, stock } = await repository('second');
  const disk = randomBytes(MIB);
  const earlier = await BlockList.of(viewOf(disk), undefined, order);
  await expect(save(restic, viewOf(randomBytes(MIB), []), earlier)).rejects.toBeInstanceOf(StaleBlockList);
  const stopped = { ...viewOf(disk, []), read: () => Promise.reject(new Error('The VM has stopped')) };
  await expect(save(restic, stopped, earlier)).rejects.toThrow('The VM has stopped');
  expect(readdirSync(join(folder, 'second/snapshots'))).toEqual([]);
  await save(restic, viewOf(disk, []), earlier);
  expect(stock('dump', 'latest', '/volume/root.img').equals(disk)).toBe(true);
});
