import { execFileSync } from 'node:child_process';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, expect, test } from '@jest/globals';
import { lacks, testUnless } from '../../../../../test/fixtures/skip.js';
import { detectDiskFormat } from './disk-format.js';

const folder = mkdtempSync(join(tmpdir(), 'incus-ts-disk-format-'));
const file = join(folder, 'disk');
afterAll(() => rmSync(folder, { recursive: true, force: true }));

testUnless(lacks('qemu-img')).each([
  ['qcow2', 'qcow2'],
  ['qcow', 'qcow'],
  ['qed', 'qed'],
  ['vmdk', 'vmdk'],
  ['vmdk -o subformat=streamOptimized', 'vmdk'],
  ['vmdk -o subformat=monolithicFlat', 'vmdk-descriptor'],
  ['vdi', 'vdi'],
  ['vpc', 'vhd'],
  ['vpc -o subformat=fixed', 'vhd'],
  ['vhdx', 'vhdx'],
  ['parallels', 'parallels'],
  ['raw', undefined],
])('a file from "qemu-img create -f %s" is recognised as %s', async (options, format) => {
  execFileSync('qemu-img', ['create', '-q', '-f', ...options.split(' '), file, '1M']);
  expect(await detectDiskFormat(file)).toBe(format);
});

test.each(['', 'QFI'])('a file that is shorter than any signature has no format: "%s"', async (text) => {
  writeFileSync(file, text);
  expect(await detectDiskFormat(file)).toBeUndefined();
});
