import { execFileSync } from 'node:child_process';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, test } from '@jest/globals';
import type { VolumeRef } from '../contract/specs.js';
import { checkLayout } from './layout-check.js';

const VOLUMES = {
  container: { type: 'container' },
  VM: { type: 'virtual-machine' },
  'block volume': { type: 'custom', content: 'block' },
  'custom volume': { type: 'custom' },
} as const satisfies Record<string, Partial<VolumeRef>>;

/** @param script Makes the files of the volume. */
async function check(kind: keyof typeof VOLUMES, script: string): Promise<void> {
  const path = mkdtempSync(join(tmpdir(), 'incus-ts-layout-'));
  try {
    execFileSync('sh', ['-ec', script], { cwd: path });
    await checkLayout(path, VOLUMES[kind]);
  } finally {
    rmSync(path, { recursive: true });
  }
}

test.each([
  ['container', 'mkdir -p rootfs templates/a; touch metadata.yaml templates/a/b; ln -s /etc rootfs/link; mkfifo rootfs/pipe'],
  ['VM', 'mkdir config tpm.a; touch root.img a.fd; ln -s a.fd qemu.nvram; ln -s incus-agent config/lxd-agent'],
  ['block volume', 'touch root.img'],
  ['custom volume', 'ln -s /etc metadata.yaml; mkfifo config'],
] as const)('an ordinary %s is accepted', async (kind, script) => {
  await expect(check(kind, script)).resolves.toBeUndefined();
});

test.each([
  ['container', 'true', 'missing a rootfs'],
  ['container', 'ln -s / rootfs', '"rootfs" is a symbolic link'],
  ['container', 'mkdir rootfs; ln -s rootfs/a metadata.yaml', '"metadata.yaml" is a symbolic link'],
  ['container', 'mkdir rootfs; mkfifo backup.yaml', '"backup.yaml" is not a regular file'],
  ['container', 'mkdir rootfs; touch templates', '"templates" is not a directory'],
  ['container', 'mkdir -p rootfs templates/a; ln -s b templates/a/c', '"templates/a/c" is a symbolic link'],
  ['container', 'mkdir rootfs; touch config', '"config" would be loaded by LXC'],
  ['container', 'mkdir rootfs; touch partial', '"partial" would be loaded by LXC'],
  ['container', 'mkdir rootfs; ln -s a qemu.nvram', '"qemu.nvram" is a symbolic link'],
  ['container', String.raw`mkdir rootfs "$(printf '\377')"`, 'not UTF-8'],
  ['VM', 'ln -s a root.img', '"root.img" is a symbolic link'],
  ['VM', 'ln -s a state', '"state" is a symbolic link'],
  ['VM', 'mkdir tpm.a; ln -s a tpm.a/tpm2-00.permall', '"tpm.a/tpm2-00.permall" is a symbolic link'],
  ['VM', 'mkdir config; mkfifo config/pipe', '"config/pipe" is a device node or a pipe'],
  ['block volume', 'ln -s a root.img', '"root.img" is a symbolic link'],
] as const)('unsafe files are refused by name: %s after `%s`', async (kind, script, message) => {
  await expect(check(kind, script)).rejects.toThrow(message);
});
