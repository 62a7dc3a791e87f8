import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, expect, test } from '@jest/globals';
import { physicalDisksOf } from './physical-disks.js';

const folder = mkdtempSync(join(tmpdir(), 'incus-ts-physical-disks-'));
afterAll(() => rmSync(folder, { recursive: true }));

test('two paths of one file system have the same disks, and a different file system has others', async () => {
  const own = await physicalDisksOf(folder);
  expect(own).not.toEqual([]);
  expect(await physicalDisksOf(tmpdir())).toEqual(own);
  expect(await physicalDisksOf('/proc')).not.toEqual(own);
  expect(await physicalDisksOf(join(folder, 'absent'))).toEqual([]);
});
