import { mkdirSync, mkdtempSync, rmSync, symlinkSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, expect, test } from '@jest/globals';
import { isDaemonDirectory } from './pool-source.js';

const base = mkdtempSync(join(tmpdir(), 'pool-source-'));
mkdirSync(join(base, 'incus/images'), { recursive: true });
symlinkSync('incus', join(base, 'link'));
afterAll(() => rmSync(base, { recursive: true }));

test.each([
  ['incus', true],
  ['incus/images/', true],
  ['link/images', true],
  ['link/not/there', true],
  ['incus/storage-pools/other', true],
  ['link/storage-pools/p', false],
  ['incus-data', false],
])("the source %s is in the daemon's directory: %s", async (source, expected) => {
  const pool = { name: 'p', driver: 'btrfs', config: {}, path: join(base, 'incus/storage-pools/p') };
  expect(await isDaemonDirectory(pool, join(base, source))).toBe(expected);
});
