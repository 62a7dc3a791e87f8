import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, test } from '@jest/globals';
import type { BlockDevice } from '@incus/drivers/host/disks/disk-list.js';
import { readDaemonLog } from './daemon-log.js';
import { contentsOf, holdsSource } from './disk-contents.js';

const device = (name: string, type: string, more: Partial<BlockDevice> = {}): BlockDevice => ({
  ...{ name, kname: name, type, size: 1 << 30, ro: false, rota: false, model: null, serial: null, tran: null },
  ...{ fstype: null, label: null, uuid: null, mountpoints: [null], ...more },
});
const disk = (...children: readonly BlockDevice[]): BlockDevice => device('sda', 'disk', { children });

const SYSTEM = disk(device('sda1', 'part', { fstype: 'ext4', mountpoints: ['/'] }), device('sda2', 'part', { mountpoints: ['[SWAP]'] }));
const LVM = device('sdb', 'disk', { fstype: 'LVM2_member', children: [device('my--vg-thin--pool', 'lvm', { fstype: 'xfs' })] });
const ZFS = disk(device('sda1', 'part', { fstype: 'zfs_member', label: 'tank' }));

test('partitions, signatures, mounts and holders make a disk not empty', () => {
  const contents = (one: BlockDevice): string[] => contentsOf(one, '/var/lib/incus');
  expect(contents(disk())).toEqual([]);
  expect(contents(SYSTEM)).toEqual(['2 partitions', 'ext4', 'swap', 'mounted at /']);
  expect(contents(LVM)).toEqual(['LVM2_member', 'volume group my-vg']);
  expect(contents(disk(device('mpatha', 'mpath')))).toEqual(['mpath mpatha']);
  expect(contents(device('sda', 'disk', { ro: true, mountpoints: ['/var/lib/incus/storage-pools/a'] }))).toEqual(['read-only', 'mounted']);
});

test('a pool is found on its disk by its path, volume group or ZFS pool', () => {
  const mounts = ['/', '/srv'];
  expect(['/srv2/pool', '/srv/pool', ''].map((source) => holdsSource(SYSTEM, source, mounts))).toEqual([true, false, false]);
  expect([holdsSource(LVM, 'my-vg', mounts), holdsSource(ZFS, 'tank/incus', mounts), holdsSource(ZFS, 'my-vg', mounts)]).toEqual([
    true,
    true,
    false,
  ]);
});

test('the log continues from its rotated file, keeps a cut line, and has only its last entries', async () => {
  const folder = mkdtempSync(join(tmpdir(), 'incus-ts-log-'));
  try {
    const file = join(folder, 'incusd.log');
    const line = (msg: string): string => `${JSON.stringify({ level: 40, time: '2026-01-01T00:00:00.000Z', pool: 'fast', msg })}\n`;
    writeFileSync(`${file}.1`, line('old'));
    writeFileSync(file, '{"level":5\n');
    expect(await readDaemonLog(file)).toEqual([
      { time: '2026-01-01T00:00:00.000Z', level: 'warning', message: 'old', context: { pool: 'fast' } },
      { time: '', level: '', message: '{"level":5', context: {} },
    ]);
    writeFileSync(file, line('x'.repeat(1000)).repeat(2000));
    expect(new Set((await readDaemonLog(file)).map(({ message }) => message.length))).toEqual(new Set([1000]));
    await expect(readDaemonLog(undefined)).rejects.toThrow('--logfile');
  } finally {
    rmSync(folder, { recursive: true });
  }
});
