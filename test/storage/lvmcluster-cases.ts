import assert from 'node:assert/strict';
import { existsSync } from 'node:fs';
import { Bed } from './bed.js';
import type { Case } from './driver-suite.js';
import { shell, SMALL } from './foreign-cases.js';
import { ask } from './key-cases.js';

/** What one host can show of a shared volume group. `two-hosts.mjs` tests the locks between hosts. */
export const LVMCLUSTER_CASES: readonly Case[] = [
  { name: 'shared group: a source that is in use is refused, and stays as it is', kinds: ['lvmcluster'], run: sources },
  { name: "shared group: a stranger's logical volumes stay, and lost volumes are found", kinds: ['lvmcluster'], run: strangers },
];

async function sources(bed: Bed): Promise<void> {
  const make = (config: Record<string, string>): Promise<Bed> => Bed.make(bed.kind, bed.place, 'second', config);
  const volume = await bed.custom('default_v', SMALL);
  await bed.write(volume, 'kept');
  await assert.rejects(make({ source: '' }), /requires a shared physical device/);
  await assert.rejects(make({ source: 'absent' }), /"absent" does not exist/);
  await assert.rejects(make({ source: bed.pool.name }), /already used by Incus/);
  await assert.rejects(
    make({ source: bed.pool.config['volatile.initial_source'] ?? '', 'source.wipe': 'true' }),
    /belongs to volume group/,
  );
  // A different cluster cleans up after its refused creation of a pool with the same name.
  await bed.driver.pools.abandon({ ...bed.pool, path: `${bed.pool.path}-elsewhere` });
  assert.match(ask('vgs', '--noheadings', '-o', 'vg_tags', bed.pool.name), /incus_pool/);
  await bed.withDisks(1, async ([source = '']) => {
    ask('vgcreate', 'unshared', source);
    await assert.rejects(make({ source: 'unshared' }), /is not shared/);
    shell(`vgremove unshared && mkfs.ext4 -q -F ${source}`);
    await assert.rejects(make({ source }), /holds data \(ext4\)/);
    const first = await make({ source, 'source.wipe': 'true' });
    await first.driver.pools.delete(first.pool);
    // The group has stayed, and serves the same pool again.
    await (await make({ source })).remove();
  });
  assert.equal(await bed.read(volume), 'kept');
}

async function strangers(bed: Bed): Promise<void> {
  const group = bed.pool.name;
  const foreign = { staging_db: true, idle: false, custom_default_lost: false, 'custom_default_new.block': true };
  for (const name of Object.keys(foreign)) ask('lvcreate', '--yes', '--name', name, '--size', '8m', group);
  shell(`mkfs.ext4 -q /dev/${group}/custom_default_lost && qemu-img create -q -f qcow2 /dev/${group}/custom_default_new.block 4M`);
  ask('lvchange', '--activate', 'n', `${group}/idle`, `${group}/custom_default_lost`);
  await assert.rejects(bed.custom('default_lost', SMALL), /already exists/);
  await bed.restart({ reboot: true });
  assert.deepEqual(Object.fromEntries(Object.keys(foreign).map((name) => [name, existsSync(`/dev/${group}/${name}`)])), foreign);
  await assert.rejects(bed.driver.pools.delete(bed.pool), /did not create: .*custom_default_lost/);
  await assert.rejects(bed.driver.volumes.list(bed.pool), /qcow2 disks/);
  ask('lvremove', '--yes', ...['staging_db', 'idle', 'custom_default_new.block'].map((name) => `${group}/${name}`));
  assert.deepEqual(await bed.driver.volumes.list(bed.pool), [{ type: 'custom', diskName: 'default_lost' }]);
}
