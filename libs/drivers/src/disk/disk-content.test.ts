import { execFileSync } from 'node:child_process';
import { mkdirSync, mkdtempSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Readable } from 'node:stream';
import { afterAll, expect, test } from '@jest/globals';
import { unpackBackupDisk } from '../image/backup/backup-unpack.js';
import { fillDisk, inOrder } from './disk-content.js';
import { DISK_FILE, fileDisk } from './disk-file.js';

const MIB = 2 ** 20;
const base = mkdtempSync(join(tmpdir(), 'incus-ts-disk-content-'));
afterAll(() => rmSync(base, { recursive: true }));

const CONTENT = Buffer.alloc(16 * MIB);
for (const at of [0, 9 * MIB - 2]) CONTENT.write('data', at);

function expectSparseCopy(volume: string): void {
  expect(readFileSync(join(volume, DISK_FILE)).equals(CONTENT)).toBe(true);
  expect(statSync(join(volume, DISK_FILE)).blocks * 512).toBeLessThan(4 * MIB);
}

test('zeros take no space, whatever the size of their chunks', async () => {
  const volume = mkdtempSync(join(base, 'volume-'));
  await fillDisk(fileDisk(volume), inOrder(Readable.from([CONTENT])));
  expectSparseCopy(volume);
});

test.each(['with', 'without'])('the disk of a backup %s holes takes room for its data only', async (holes) => {
  const volume = mkdtempSync(join(base, 'volume-'));
  mkdirSync(join(base, 'backup'), { recursive: true });
  writeFileSync(join(base, 'backup/volume.img'), CONTENT);
  const options = holes === 'with' ? ['--sparse', '--hole-detection=raw'] : [];
  if (holes === 'with') execFileSync('fallocate', ['--dig-holes', join(base, 'backup/volume.img')]);
  execFileSync('tar', ['-C', base, ...options, '-czf', join(base, 'backup.tar.gz'), 'backup']);
  await unpackBackupDisk(join(base, 'backup.tar.gz'), 'backup/volume.img', fileDisk(volume));
  expectSparseCopy(volume);
});
