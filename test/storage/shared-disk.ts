/** Disks for `lvmcluster` pools, which have no loop files of their own. */
import { execFileSync } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import { rmSync, truncateSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { parseByteSize } from '@incus/api/values/units.js';
import type { Config, PoolSpec } from '@incus/drivers/storage/contract/specs.js';

/** sanlock's leases and LVM's metadata. */
const OVERHEAD_BYTES = 276 * 1024 ** 2;
const attached = new Set<string>();

/** Replaces `size` by a loop device with that much room. */
export function withSharedDisk({ size = '', ...config }: Config): Config {
  if (config['source'] !== undefined) return config;
  const file = join(tmpdir(), `shared-${randomUUID()}`);
  writeFileSync(file, '');
  truncateSync(file, parseByteSize(size) + OVERHEAD_BYTES);
  const source = execFileSync('losetup', ['--find', '--show', file], { encoding: 'utf8' }).trim();
  rmSync(file);
  attached.add(source);
  return { ...config, source };
}

/** What the operator does after the pool is deleted. */
export function removeSharedGroup({ config }: PoolSpec): void {
  execFileSync('vgremove', ['--force', config['lvm.vg_name'] ?? ''], { stdio: 'pipe' });
  const source = config['volatile.initial_source'] ?? '';
  if (attached.delete(source)) execFileSync('losetup', ['--detach', source]);
}
