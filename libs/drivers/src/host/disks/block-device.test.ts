import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, test } from '@jest/globals';
import { chunkBytesIn } from './block-device.js';

test.each([
  ['a thin volume', ['dm'], 65_536, 65_536],
  ['a thin volume that ignores discards', ['dm'], 0, 262_144],
  ['a plain disk', [], 0, 0],
])('the chunk size of %s', async (_title, directories, granularity, expected) => {
  const sysfs = mkdtempSync(join(tmpdir(), 'incus-ts-sysfs-'));
  try {
    for (const name of ['queue', ...directories]) mkdirSync(join(sysfs, name));
    writeFileSync(join(sysfs, 'queue/discard_granularity'), `${granularity}\n`);
    writeFileSync(join(sysfs, 'queue/optimal_io_size'), '262144\n');
    expect(await chunkBytesIn(sysfs)).toBe(expected);
  } finally {
    rmSync(sysfs, { recursive: true });
  }
});
