import { execFileSync } from 'node:child_process';
import { mkdtempSync, rmSync, truncateSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect } from '@jest/globals';
import { lacks, testUnless } from '../../../../../test/fixtures/skip.js';
import { createOptionsOf, format } from './file-systems.js';

testUnless(lacks('mkfs.ext4'))("mkfs gets the volume's block.create_options, else the pool's", async () => {
  const pool = { name: 'p', driver: 'lvm', path: '/p', config: { 'volume.block.create_options': ' -I  512 ' } };
  expect(createOptionsOf(pool, { type: 'custom', diskName: 'v', config: { 'block.create_options': '-m 1' } })).toEqual(['-m', '1']);
  const folder = mkdtempSync(join(tmpdir(), 'incus-ts-mkfs-'));
  try {
    const device = join(folder, 'device');
    writeFileSync(device, '');
    truncateSync(device, 8 * 1024 ** 2);
    await format(device, 'ext4', true, createOptionsOf(pool, undefined));
    expect(execFileSync('dumpe2fs', ['-h', device], { encoding: 'utf8', stdio: 'pipe' })).toMatch(/^Inode size:\s+512$/m);
  } finally {
    rmSync(folder, { recursive: true });
  }
});
