import { execFileSync } from 'node:child_process';
import { mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, expect, test } from '@jest/globals';
import { renewIdentity } from './guest-identity.js';
import { HOST_KEY_TYPES } from './ssh-host-keys.js';

const volume = mkdtempSync(join(tmpdir(), 'incus-ts-identity-'));
afterAll(() => rmSync(volume, { recursive: true }));

test('a fork gets host keys with which OpenSSH can sign', async () => {
  const directory = join(volume, 'rootfs/etc/ssh');
  const names = HOST_KEY_TYPES.map((type) => `ssh_host_${type}_key`);
  const kept = [...names, ...names.map((name) => `${name}.pub`)].sort();
  mkdirSync(directory, { recursive: true });
  for (const name of [...kept, 'ssh_host_dsa_key', 'ssh_host_rsa_key-cert.pub'])
    writeFileSync(join(directory, name), 'old', { mode: 0o600 });
  await renewIdentity(volume, { name: 'fork', uuid: '' });
  expect(readdirSync(directory).sort()).toEqual(kept);
  const keygen = (line: string): string =>
    execFileSync('ssh-keygen', line.split(' '), { cwd: directory, input: 'text', stdio: 'pipe' }).toString();
  for (const name of names) {
    expect(keygen(`-y -f ${name}`)).toBe(readFileSync(join(directory, `${name}.pub`), 'utf8'));
    writeFileSync(join(directory, 'signature'), keygen(`-Y sign -n test -f ${name}`));
    expect(keygen('-Y check-novalidate -n test -s signature')).toContain('Good');
  }
}, 60_000);
