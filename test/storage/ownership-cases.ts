import assert from 'node:assert/strict';
import { existsSync } from 'node:fs';
import { mkdir, readFile, rm, truncate, writeFile } from 'node:fs/promises';
import { dirname } from 'node:path';
import type { VolumeSpec } from '@incus/drivers/storage/contract/specs.js';
import { loopFile } from '@incus/drivers/storage/block/loop-file.js';
import { Bed, never, refOf } from './bed.js';
import type { Case } from './driver-suite.js';
import { ask, zfsGet } from './key-cases.js';

/** A pool finds everything that is its own, and leaves everything else as it is. */
export const OWNERSHIP_CASES: readonly Case[] = [
  { name: 'ownership: a loop file with data outlives an abandoned pool', kinds: ['btrfs', 'zfs', 'lvm'], run: loopFiles },
  { name: 'ownership: logical volumes of others stay as they are', kinds: ['lvm', 'lvm-thick'], run: foreignVolumes },
  { name: 'ownership: two pools share a volume group', kinds: ['lvm', 'lvm-thick'], run: twoPools },
  { name: 'ownership: datasets of others stay', kinds: ['zfs'], run: foreignDatasets },
  {
    name: 'ownership: names may end in .iso, .block and -snapshots',
    kinds: ['ceph', 'zfs', 'lvm', 'lvm-thick', 'lvmcluster'],
    run: suffixes,
  },
];

const FORCE = { 'lvm.vg.force_reuse': 'true' };
const SMALL = { size: '16MiB' };

async function loopFiles(bed: Bed): Promise<void> {
  const other = await Bed.make(bed.kind, bed.place, 'left');
  const { driver, pool } = other;
  const file = loopFile(pool);
  const volume = await other.custom('default_v', SMALL);
  await other.write(volume, 'kept');
  await assert.rejects(driver.pools.abandon(pool), /in use/);
  // Without our label, as a stock server leaves it.
  await driver.pools.release(pool);
  await assert.rejects(driver.pools.abandon(pool), /holds data|in use/);
  const renamed = { ...pool, config: { ...pool.config, 'zfs.pool_name': 'absent', 'lvm.vg_name': 'absent' } };
  await assert.rejects(driver.pools.abandon(renamed), /holds data|in use/);
  await driver.pools.mount(pool);
  assert.equal(await other.read(volume), 'kept');
  await other.empty();
  await driver.pools.abandon(pool);
  assert.equal(existsSync(file), false);

  await mkdir(dirname(file), { recursive: true });
  await writeFile(file, 'unknown');
  await assert.rejects(driver.pools.abandon(pool), /holds data/);
  assert.equal(await readFile(file, 'utf8'), 'unknown');
  // A crash came before it was formatted.
  await truncate(file, 0);
  await truncate(file, 100 * 1024 ** 2);
  await driver.pools.abandon(pool);
  assert.equal(existsSync(file), false);
}

/** Whether each logical volume of a group is active. */
function activity(group: string): Record<string, boolean> {
  const rows = ask('lvs', '--noheadings', '-o', 'lv_name,lv_active', group).split('\n');
  return Object.fromEntries(rows.map((row) => row.trim().split(/\s+/)).map(([name = '', state]) => [name, state === 'active']));
}

const sizeIn = (bed: Bed, size: string): string => (bed.kind.config['lvm.use_thinpool'] === 'false' ? '' : size);

async function foreignVolumes(bed: Bed): Promise<void> {
  const group = `${bed.place.label}-operator`;
  await bed.withDisks(1, async (devices) => {
    // Otherwise udev activates the group at some moment.
    ask('vgcreate', '--setautoactivation', 'n', group, ...devices);
    const foreign = { staging_db: true, images_archive: true, custom_default_taken: true, idle: false };
    for (const [name, isActive] of Object.entries(foreign))
      ask('lvcreate', '--name', name, '--size', '4m', '--zero', 'n', '--activate', isActive ? 'y' : 'n', group);
    const other = await Bed.make(bed.kind, bed.place, 'guest', { source: group, size: sizeIn(bed, '64MiB'), ...FORCE });
    const volume = await other.custom('default_v', SMALL);
    const taken = { ...volume, diskName: 'default_taken' };
    await assert.rejects(other.driver.volumes.copy(other.pool, taken, { pool: other.pool, from: volume }, never), /already exists/);
    await other.driver.pools.unmount(other.pool);
    const { IncusThinPool: isThinPoolActive = false, ...released } = activity(group);
    assert.deepEqual([released, isThinPoolActive], [{ ...foreign, custom_default_v: false }, false]);
    await other.remove();
    assert.deepEqual(activity(group), foreign);
    ask('vgremove', '--force', '--yes', group);
  });
}

async function twoPools(bed: Bed): Promise<void> {
  const first = await Bed.make(bed.kind, bed.place, 'first');
  const group = first.pool.name;
  const mine = await first.launch('mine');
  await first.write(mine, 'kept');
  await first.driver.settled(first.pool);
  // As a stock server makes it.
  ask('lvchange', '--deltag', `incus-ts:${group}`, `${group}/containers_mine`);
  const second = await Bed.make(bed.kind, bed.place, 'second', { source: group, size: '', ...FORCE });
  const theirs = await second.custom('default_theirs', SMALL);
  await second.write(theirs, 'kept too');
  await second.restart({ reboot: true });
  await first.restart({ reboot: false });
  assert.deepEqual(await first.driver.volumes.list(first.pool), [{ type: 'container', diskName: 'mine' }]);
  assert.deepEqual(await second.driver.volumes.list(second.pool), [{ type: 'custom', diskName: 'default_theirs' }]);
  assert.equal(await first.read(mine), 'kept');
  await first.remove();
  assert.ok(existsSync(loopFile(first.pool)));
  await second.restart({ reboot: true });
  assert.equal(await second.read(theirs), 'kept too');
  await second.remove();
  ask('vgremove', '--force', '--yes', group);
  ask('losetup', '--detach', ask('losetup', '--noheadings', '--output', 'NAME', '--associated', loopFile(first.pool)));
  await rm(loopFile(first.pool));
}

async function foreignDatasets(bed: Bed): Promise<void> {
  const other = await Bed.make(bed.kind, bed.place, 'operator');
  for (const dataset of [`${other.pool.name}/images/archive`, `${other.pool.name}/db`]) {
    ask('zfs', 'create', '-p', dataset);
    await other.restart({ reboot: false });
    await assert.rejects(other.driver.pools.delete(other.pool), /leftover datasets/);
    assert.deepEqual(zfsGet('type', dataset), ['filesystem']);
    ask('zfs', 'destroy', dataset);
  }
  await other.remove();
}

async function suffixes(bed: Bed): Promise<void> {
  const other = await Bed.make(bed.kind, bed.place, 'of-snapshots');
  const { driver, pool } = other;
  const machine: VolumeSpec = { type: 'virtual-machine', diskName: 'v', config: { ...SMALL, 'size.state': '16MiB' } };
  await other.make(machine);
  const [iso, before] = [await other.custom('default_a.iso', SMALL), await other.custom('default_b', SMALL)];
  for (const volume of [machine, iso, before]) {
    await other.write(volume, 'kept');
    await other.snapshot(volume, volume === iso ? 's' : 's.block');
  }
  // The database knows neither of these.
  const [block, copy] = [
    { ...before, diskName: 'default_c.block' },
    { ...iso, diskName: 'default_d.iso' },
  ];
  await driver.volumes.rename(pool, before, block);
  await driver.volumes.copy(pool, copy, { pool, from: iso }, never);
  await driver.snapshots.rename(pool, refOf(iso, 's'), 's.iso');
  await other.restart({ reboot: true });
  for (const volume of [machine, iso, block, copy]) assert.equal(await other.read(volume), 'kept');
  for (const volume of [machine, iso, block]) {
    const name = volume === iso ? 's.iso' : 's.block';
    assert.deepEqual([await other.driver.snapshots.list(pool, volume), await other.readSnapshot(volume, name)], [[name], 'kept']);
  }
  await other.remove();
}
