import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, expect, test } from '@jest/globals';
import { disk } from '../../../../../../test/fixtures/qemu-plan.js';
import { refuseWrappedDisks, refuseWrappedFile } from './wrapped-disks.js';

const directory = mkdtempSync(join(tmpdir(), 'incus-ts-wrapped-'));
afterAll(() => rmSync(directory, { recursive: true }));

test('a fixed VHD is refused as a new disk, and keeps working as a configured one', async () => {
  const path = join(directory, 'disk.vhd');
  writeFileSync(path, Buffer.concat([Buffer.alloc(4096), Buffer.from('conectix'.padEnd(512))]));
  await expect(refuseWrappedFile('data', path)).rejects.toThrow('it is a vhd file');
  await expect(refuseWrappedDisks([disk('data', { source: { path } })])).resolves.toBeUndefined();
});
