import assert from 'node:assert/strict';
import { existsSync } from 'node:fs';
import { mountPointsBelow } from '@incus/drivers/host/disks/mount.js';
import type { Capture } from '@incus/drivers/storage/contract/snapshots.js';
import type { VolumeSpec } from '@incus/drivers/storage/contract/specs.js';
import { type Bed, never, readRecord } from './bed.js';
import type { Case } from './driver-suite.js';
import { ask } from './key-cases.js';
import { killedAt } from './mortal-spawn.js';

/** Captures: the nameless snapshots that backups read. */

const FILES: VolumeSpec = { type: 'custom', diskName: 'default_f', config: { size: '16MiB' } };
const DISK: VolumeSpec = { type: 'custom', diskName: 'default_d', content: 'block', config: { size: '16MiB' } };
const MACHINE: VolumeSpec = { type: 'virtual-machine', diskName: 'v', config: { size: '16MiB', 'size.state': '16MiB' } };
const SUBJECTS = { files: FILES, 'a block volume': DISK, 'a virtual machine': MACHINE };
const WITH_CAPTURES = ['ceph', 'btrfs', 'zfs', 'lvm'];

const capture = async (bed: Bed, volume: VolumeSpec): Promise<Capture> =>
  (await bed.driver.snapshots.capture(bed.pool, volume, never)) ?? assert.fail('the pool made no capture');

/** Everything that takes space in the pool, by the back end's own tools. */
async function objectsIn(bed: Bed): Promise<string[]> {
  await bed.driver.settled(bed.pool);
  const { name, path, driver } = bed.pool;
  const mounts = await mountPointsBelow(path);
  if (driver === 'ceph')
    return [
      ...mounts,
      ...ask('rbd', 'ls', '--long', name)
        .split('\n')
        .map((line) => line.replace(/ .*/, '')),
    ].sort();
  if (driver === 'lvm') return [...mounts, ...ask('lvs', '--noheadings', '-o', 'name', name).trim().split(/\s+/)].sort();
  if (driver === 'btrfs') return [...mounts, ...(ask('btrfs', 'subvolume', 'list', path).match(/ path .*/g) ?? [])].sort();
  // ZFS pools get their directories on demand, and keep them.
  const isFolder = (dataset: string): boolean => /^[^/]+(\/deleted)?(\/[^/@]+)?$/.test(dataset);
  const datasets = ask('zfs', 'list', '-H', '-r', '-t', 'all', '-o', 'name', name).trim().split('\n');
  return [...mounts, ...datasets.filter((dataset) => !isFolder(dataset))].sort();
}

async function outlivesChanges(bed: Bed, volume: VolumeSpec): Promise<void> {
  const empty = await objectsIn(bed);
  await bed.make(volume);
  await bed.write(volume, 'old');
  await bed.snapshot(volume, 's');
  await bed.write(volume, 'captured');
  const before = await objectsIn(bed);
  await (await capture(bed, volume)).release();
  assert.deepEqual(await objectsIn(bed), before);

  const first = await capture(bed, volume);
  const { path, disk } = first;
  assert.equal(disk !== undefined, volume !== FILES);
  await bed.write(volume, 'later');
  assert.equal(await readRecord(path, volume), 'captured');
  assert.deepEqual(await bed.driver.snapshots.list(bed.pool, volume), ['s']);
  await bed.restore(volume, 's');
  const renamed = { ...volume, diskName: `${volume.diskName}2` };
  await bed.driver.volumes.rename(bed.pool, volume, renamed);
  assert.equal(await bed.read(renamed), 'old');
  const second = await capture(bed, renamed);
  await bed.removeVolume(renamed);
  assert.deepEqual(await bed.driver.volumes.list(bed.pool), []);
  assert.deepEqual([await readRecord(path, volume), await readRecord(second.path, volume)], ['captured', 'old']);
  await first.release();
  await second.release();
  assert.deepEqual(await objectsIn(bed), empty);
  // Other cases leave trees of their own in this pool's staging directory.
  assert.deepEqual([path, second.path].filter(existsSync), []);
}

async function crashesLeaveNothing(bed: Bed, volume: VolumeSpec): Promise<void> {
  await bed.make(volume);
  await bed.write(volume, 'kept');
  const before = await objectsIn(bed);
  for (let at = 1, isKilled = true; isKilled; at++) {
    // The last round ends with a capture that nobody releases.
    isKilled = await killedAt(at, async () => void (await capture(bed, volume)));
    await bed.restart({ reboot: false, isKilled });
    assert.deepEqual(await objectsIn(bed), before, `killed at program ${at}`);
  }
  assert.equal(await bed.read(volume), 'kept');
}

async function isAlwaysClone(bed: Bed): Promise<void> {
  const before = await objectsIn(bed);
  const volumes = [await bed.custom('default_b', { size: '16MiB', 'zfs.block_mode': 'true' }), FILES, MACHINE];
  for (const volume of [FILES, MACHINE]) await bed.make(volume);
  for (const [wish, volume] of volumes.map((one) => [one === FILES ? 'rebase' : 'false', one] as const)) {
    await bed.setPool({ 'zfs.clone_copy': wish });
    await bed.write(volume, 'captured');
    const taken = await capture(bed, volume);
    const origins = ask('zfs', 'list', '-H', '-r', '-o', 'origin', `${bed.pool.name}/deleted/staging`).match(/@copy-/g);
    assert.equal(origins?.length, volume === MACHINE ? 2 : 1);
    await bed.removeVolume(volume);
    assert.equal(await readRecord(taken.path, volume), 'captured');
    await taken.release();
  }
  await bed.setPool({ 'zfs.clone_copy': '' });
  assert.deepEqual(await objectsIn(bed), before);
}

export const CAPTURE_CASES: readonly Case[] = [
  ...Object.entries(SUBJECTS).flatMap(([what, volume]) => [
    {
      name: `capture: of ${what} outlives writes, a restore, a rename and the deletion`,
      kinds: WITH_CAPTURES,
      run: (bed: Bed) => outlivesChanges(bed, volume),
    },
    { name: `capture: of ${what} is gone after a crash`, kinds: WITH_CAPTURES, run: (bed: Bed) => crashesLeaveNothing(bed, volume) },
  ]),
  { name: 'capture: is a clone whatever zfs.clone_copy says', kinds: ['zfs'], run: isAlwaysClone },
  {
    name: 'capture: is not made where it would be a whole copy',
    kinds: ['dir', 'lvm-thick', 'lvmcluster'],
    run: async (bed) => {
      await bed.make(FILES);
      assert.equal(await bed.driver.snapshots.canCapture(bed.pool), false);
      assert.equal(await bed.driver.snapshots.capture(bed.pool, FILES, never), undefined);
    },
  },
];
