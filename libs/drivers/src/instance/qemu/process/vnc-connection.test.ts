import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, expect, test } from '@jest/globals';
import { connectToVnc } from './vnc-connection.js';

const folder = mkdtempSync(join(tmpdir(), 'incus-ts-vnc-'));
afterAll(() => rmSync(folder, { recursive: true }));

test.each([
  ['Restart the VM', '', true],
  ['incus admin doctor', '', false],
  ['OpenGL', '-spice gl=on', true],
])('the error for a VM without a VNC socket names the remedy: %s', async (remedy, raw, hasVnc) => {
  await expect(connectToVnc(folder, { name: 'v1', config: { 'raw.qemu': raw } }, { hasVnc })).rejects.toMatchObject({
    kind: 'invalid',
    message: expect.stringContaining(remedy),
  });
});
