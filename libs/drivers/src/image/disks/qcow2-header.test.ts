import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { checkQcow2 } from './qcow2-check.js';

let folder: string;
beforeAll(() => {
  folder = mkdtempSync(join(tmpdir(), 'incus-ts-disk-image-'));
});
afterAll(() => rmSync(folder, { recursive: true, force: true }));

/** The beginning of a qcow2 file. */
function imageWith(fields: { readonly version?: number; readonly backing?: bigint; readonly features?: bigint }): string {
  const header = Buffer.alloc(104);
  header.write('QFI\xfb', 'latin1');
  header.writeUInt32BE(fields.version ?? 3, 4);
  header.writeBigUInt64BE(fields.backing ?? 0n, 8);
  header.writeUInt32BE(16, 20);
  header.writeBigUInt64BE(5n * 1024n ** 3n, 24);
  header.writeBigUInt64BE(fields.features ?? 0n, 72);
  const path = join(folder, 'disk.qcow2');
  writeFileSync(path, header);
  return path;
}

test('the size of a disk is read from its image', async () => {
  expect(await checkQcow2({ file: imageWith({}) })).toBe(5 * 1024 ** 3);
  // Version 2 has no features: other things are there.
  expect(await checkQcow2({ file: imageWith({ version: 2, features: 4n }) })).toBe(5 * 1024 ** 3);
});

test.each([
  ['a backing file', { backing: 512n }],
  ['an external data file', { features: 4n }],
])('a disk with %s is refused: it could hold any file of the host', async (_, fields) => {
  await expect(checkQcow2({ file: imageWith(fields) })).rejects.toThrow('The disk of the image refers to another file');
});

test('other formats are refused', async () => {
  const path = join(folder, 'raw');
  writeFileSync(path, Buffer.alloc(4096));
  await expect(checkQcow2({ file: path })).rejects.toThrow('not in qcow2 format');
});
