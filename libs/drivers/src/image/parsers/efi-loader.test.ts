import { execFileSync } from 'node:child_process';
import { mkdirSync, mkdtempSync, readFileSync, rmSync, truncateSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { expect } from '@jest/globals';
import { lacks, testUnless } from '../../../../../test/fixtures/skip.js';
import { Seeded } from '../../../../../test/simulation/seeded.js';
import { findEfiLoader } from './efi-loader.js';

const test = testUnless(lacks('sfdisk', 'mformat'));
const MIB = 1024 ** 2;

function diskWith(files: readonly string[], label = 'gpt', mib = 2, format: readonly string[] = []): Buffer {
  const folder = mkdtempSync(join(tmpdir(), 'incus-ts-efi-'));
  const disk = join(folder, 'disk');
  try {
    for (const path of ['disk', ...files.map((file) => `EFI/${file}`)].map((name) => join(folder, name))) {
      mkdirSync(dirname(path), { recursive: true });
      writeFileSync(path, '');
    }
    truncateSync(disk, (mib + 2) * MIB);
    execFileSync('sfdisk', ['--quiet', '--no-reread', '--no-tell-kernel', disk], { input: `label: ${label}\n1MiB,${mib}MiB,U\n` });
    execFileSync('mformat', ['-i', `${disk}@@1M`, '-T', `${mib * 2048}`, ...format, '::']);
    execFileSync('mcopy', ['-s', '-i', `${disk}@@1M`, join(folder, 'EFI'), '::/']);
    return readFileSync(disk);
  } finally {
    rmSync(folder, { recursive: true });
  }
}

const loaderOf = (disk: Buffer): string | undefined =>
  findEfiLoader((at, bytes) => Buffer.concat([disk.subarray(at, at + bytes)], bytes), 'x64');
const MANY = Array.from({ length: 40 }, (_, index) => `debian/a-long-name-${index}.txt`);

test.each([
  ['FAT12', 'gpt', 2, ['-c', '2']],
  ['FAT16', 'dos', 8, ['-c', '1']],
  ['FAT32', 'gpt', 34, ['-F', '-c', '1']],
])('shim is preferred to GRUB, in a directory of several clusters on %s', (_, label, mib, format) => {
  expect(loaderOf(diskWith([...MANY, 'debian/grubx64.efi', 'debian/shimx64.efi'], label, mib, format))).toBe('\\EFI\\debian\\shimx64.efi');
});

test.each([
  [['Microsoft/Boot/bootmgfw.efi'], '\\EFI\\Microsoft\\Boot\\bootmgfw.efi'],
  [['systemd/systemd-bootx64.efi', 'BOOT/fbx64.efi'], '\\EFI\\systemd\\systemd-bootx64.efi'],
  [['debian/shimx64.efi', 'BOOT/BOOTX64.EFI'], undefined],
  [['debian/grub.cfg'], undefined],
])('the files %j need the boot entry %s', (files, path) => {
  expect(loaderOf(diskWith(files))?.toLowerCase()).toBe(path?.toLowerCase());
});

test('a damaged file system gives a plain path or none', () => {
  const disk = diskWith(['debian/shimx64.efi', 'Microsoft/Boot/bootmgfw.efi']);
  const used = [...disk.subarray(0, MIB + 64 * 1024).keys()].filter((at) => disk[at] !== 0 || (at >= MIB && at < MIB + 48));
  for (let seed = 1; seed <= 400; seed++) {
    const random = new Seeded(seed);
    const changes = Array.from({ length: 6 }, () => random.pick(used)).map((at) => [at, disk[at] ?? 0] as const);
    for (const [at] of changes) disk[at] = random.pick([0, 1, 2, 3, 0x0f, 0x10, 0x5c, 0xff]);
    expect(loaderOf(disk) ?? '\\EFI\\none').toMatch(/^\\EFI\\[\w .\\-]+$/);
    for (const [at, byte] of changes) disk[at] = byte;
  }
});
