import { mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, expect, test } from '@jest/globals';
import { serveDisk } from './disk-server.js';

const folder = mkdtempSync(join(tmpdir(), 'incus-ts-nbd-'));
afterAll(() => rmSync(folder, { recursive: true }));

test('the socket of qemu-nbd is in a private directory, which is removed', async () => {
  const [bin, run, path] = [join(folder, 'bin'), join(folder, 'run'), process.env['PATH'] ?? ''];
  mkdirSync(bin);
  writeFileSync(join(bin, 'qemu-nbd'), `#!/bin/sh\necho "$(stat -c %a .) $*" > ${folder}/seen\nexit 1\n`, { mode: 0o755 });
  process.env['PATH'] = `${bin}:${path}`;
  await expect(serveDisk(run, 'disk', false).finally(() => (process.env['PATH'] = path))).rejects.toThrow('The NBD server failed');
  expect(readFileSync(join(folder, 'seen'), 'utf8')).toMatch(/^700 .*--socket=\/proc\/self\/cwd\/socket /);
  expect(readdirSync(run)).toEqual([]);
});
