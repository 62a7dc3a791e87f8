import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, expect, test } from '@jest/globals';
import type { StorageDriver } from '@incus/drivers/storage/driver.js';
import { LvmBackEnd } from '@incus/drivers/storage/lvm/lvm-back-end.js';
import type { Copier } from '@incus/drivers/storage/trees/tree-copy.js';
import { ZfsBackEnd } from '@incus/drivers/storage/zfs/zfs-back-end.js';
import { releasePool } from './open-pools.js';

const folder = mkdtempSync(join(tmpdir(), 'incus-release-'));
const { PATH } = process.env;
process.env['PATH'] = `${folder}:${PATH}`;
afterAll(() => {
  process.env['PATH'] = PATH;
  rmSync(folder, { recursive: true });
});

const LABEL = join(folder, 'label');

/** Stand-ins for the tools of a pool that is in use: it cannot be unmounted. */
function writeTools(canDisown: boolean): void {
  const disown = canDisown ? `: >${LABEL}` : 'echo "I/O error" >&2; exit 1';
  const tools = {
    zfs: `case "$*" in inherit*) ${disown};; get*incus-ts:pool*) cat ${LABEL};; "list -H -t all -o name -- tank") echo tank;; esac`,
    zpool: 'echo busy >&2; exit 1',
    vgs: `cat ${LABEL}`,
    vgchange: disown,
    lvs: 'echo IncusThinPool///',
    lvchange: 'case "$*" in *--activate*) echo busy >&2; exit 1;; esac',
  };
  for (const [name, script] of Object.entries(tools)) writeFileSync(join(folder, name), `#!/bin/sh\n${script}\n`, { mode: 0o755 });
}

test.each([
  { name: 'zfs', label: 'tank', backEnd: new ZfsBackEnd('2.2.0', {} as Copier) },
  { name: 'lvm', label: 'incus_pool,incus-ts:tank', backEnd: new LvmBackEnd('', {} as Copier) },
])('a pool on $name that is still ours stops the way back, and one that is only busy does not', async ({ name, label, backEnd }) => {
  const spec = { name: 'tank', driver: name, config: {}, path: join(folder, 'tank') };
  const driver = { pools: { release: () => backEnd.disown(spec).then(() => backEnd.unmount(spec)) } } as unknown as StorageDriver;
  const told: string[] = [];
  const release = (): Promise<void> => releasePool({ driver, spec }, (line) => told.push(line));
  writeFileSync(LABEL, label);
  writeTools(false);
  await expect(release()).rejects.toThrow(/Could not give storage pool "tank" back: .*I\/O error.*--back" again/s);
  writeTools(true);
  await release();
  expect(told).toEqual([expect.stringMatching(/"tank" stays mounted: .*busy/s)]);
});
