import assert from 'node:assert/strict';
import { mkdir, rename, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import type { VolumeSpec } from '@incus/drivers/storage/contract/specs.js';
import { Bed } from './bed.js';
import type { Case } from './driver-suite.js';
import { DISK, shell, SMALL, withSnapshot } from './foreign-cases.js';
import { ask } from './key-cases.js';

/** One damaged or locked volume does not stop its pool, and is named when it is used. */
export const DAMAGE_CASES: readonly Case[] = [
  { name: 'damage: a leftover that cannot be removed does not stop its pool', kinds: ['dir', 'btrfs'], run: leftovers },
  {
    name: 'damage: a broken file system is named, and restored from its snapshot',
    kinds: ['ceph', 'zfs', 'lvm', 'lvm-thick', 'lvmcluster'],
    run: broken,
  },
  { name: 'damage: keys are loaded, and a locked volume is named', kinds: ['zfs'], run: locked },
];

const reach = async (bed: Bed, volume: VolumeSpec): Promise<void> => bed.driver.volumes.activate(bed.pool, volume);

async function leftovers(bed: Bed): Promise<void> {
  const point = join(bed.pool.path, '.staging/copy-0123456789abcdef');
  await mkdir(point);
  ask('mount', '-t', 'tmpfs', 'tmpfs', point);
  try {
    await bed.restart({ reboot: false });
    await bed.custom('default_v');
  } finally {
    ask('umount', point);
  }
}

async function broken(bed: Bed): Promise<void> {
  const isZfs = bed.kind.driver === 'zfs';
  const volume = await withSnapshot(bed, await bed.custom('default_v', isZfs ? { ...SMALL, 'zfs.block_mode': 'true' } : SMALL));
  const healthy = await bed.custom('default_w', SMALL);
  await bed.write(healthy, 'kept');
  const device = ask('findmnt', '--noheadings', '--output', 'SOURCE', bed.pathOf(volume));
  shell(`umount ${bed.pathOf(volume)}; dd if=/dev/zero of=${device} bs=1M count=2 conv=fsync status=none`);
  await bed.restart({ reboot: true });
  assert.equal(await bed.read(healthy), 'kept');
  for (const use of [() => reach(bed, volume), () => bed.snapshot(volume, 't'), () => bed.driver.volumes.openFiles(bed.pool, volume)])
    await assert.rejects(use, /Volume "custom\/default_v" of storage pool .* is unusable/);
  await assert.rejects(bed.write(volume, 'lost'), /EROFS/);
  await bed.restore(volume, 's');
  await reach(bed, volume);
  assert.equal(await bed.read(volume), 'old');
}

async function locked(bed: Bed): Promise<void> {
  const key = join(bed.place.folder, 'key');
  await writeFile(key, 'a passphrase');
  const encrypted = `-o encryption=on -o keyformat=passphrase -o pbkdf2iters=100000 -o keylocation=file://${key}`;
  const root = `${bed.pool.name}/secret`;
  shell(`zfs create ${encrypted} ${root}`);
  const other = await Bed.make(bed.kind, bed.place, 'secret', { source: root, size: '' });
  const healthy = await other.custom('default_w');
  await other.make(DISK);
  for (const one of [healthy, DISK]) await other.write(one, 'kept');
  const [volume, dataset] = [{ ...healthy, diskName: 'default_v' }, `${root}/custom/default_v`];
  shell(`zfs create ${encrypted} ${dataset}; zfs set keylocation=prompt ${dataset}`);
  await other.driver.pools.unmount(other.pool);
  await bed.restart({ reboot: true });

  await rename(key, `${key}.away`);
  await assert.rejects(other.driver.pools.mount(other.pool), new RegExp(`"${root}" is locked: .*zfs load-key ${root}`));
  await rename(`${key}.away`, key);
  await other.driver.pools.mount(other.pool);
  assert.deepEqual([await other.read(healthy), await other.read(DISK)], ['kept', 'kept']);
  await assert.rejects(reach(other, volume), new RegExp(`"custom/default_v" .* has to be typed. Run "zfs load-key ${dataset}"`));
  shell(`zfs load-key ${dataset} <${key}`);
  await reach(other, volume);
  await other.write(volume, 'unlocked');
  await other.remove();
  await rm(key);
}
