import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync } from 'node:fs';
import { mkdir, mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { messageOf } from '@incus/base/fault.js';
import type { PlannedChange } from '@incus/drivers/storage/contract/volumes.js';
import type { VolumeSpec } from '@incus/drivers/storage/contract/specs.js';
import { Bed, never, refOf } from './bed.js';
import type { Case } from './driver-suite.js';
import { ask } from './key-cases.js';

/** A stranger's objects are there before a change, and unchanged after it. A refusal names them, and its command clears the way. */
export const FOREIGN_CASES: readonly Case[] = [
  { name: 'foreign: a mount in a volume stays', run: mounts },
  { name: 'foreign: a snapshot without a row stays', run: unknownSnapshots },
  { name: "foreign: files in the pool's directory stay", run: poolEntries },
  { name: "foreign: the operator's subvolumes stay, and a container's go with it", kinds: ['btrfs'], run: subvolumes },
  { name: 'foreign: a subvolume name or a backup cannot block a removal', kinds: ['btrfs'], run: forgedSubvolumes },
  { name: 'foreign: LVM snapshots stay', kinds: ['lvm', 'lvm-thick', 'lvmcluster'], run: lvmSnapshots },
  { name: 'foreign: a copy of its mount does not keep a volume', kinds: ['ceph', 'lvm', 'lvmcluster'], run: mountCopies },
];

export const SMALL = { size: '16MiB' };
export const DISK: VolumeSpec = { type: 'custom', content: 'block', diskName: 'default_d', config: SMALL };

/** Asserts a refusal that names all of `names`. @returns its commands: the one that removes them, and the one that keeps them */
export async function refusal(change: Promise<unknown>, ...names: readonly string[]): Promise<string[]> {
  const message = await change.then(() => assert.fail(`not refused because of ${names.join(', ')}`), messageOf);
  assert.match(message, /Incus did not create/);
  for (const name of names) assert.ok(message.split('To remove them')[0]?.includes(name), `${name} is not named in: ${message}`);
  return [...message.matchAll(/run "([^"]+)"/g)].map(([, command = '']) => command);
}

export const shell = (command = ''): string => ask('sh', '-ec', command);
export const check = (bed: Bed, volume: VolumeSpec, action: PlannedChange['action']): Promise<void> =>
  bed.driver.volumes.checkForeignObjects(bed.pool, volume, { action });

/** Says "old" in its snapshot `s`, and "new" itself. */
export async function withSnapshot(bed: Bed, volume: VolumeSpec): Promise<VolumeSpec> {
  await bed.write(volume, 'old');
  await bed.snapshot(volume, 's');
  await bed.write(volume, 'new');
  return volume;
}

/** Every change that drops the volume's content is refused. @returns the commands for a restore */
export async function refusesAll(bed: Bed, volume: VolumeSpec, ...names: readonly string[]): Promise<string[]> {
  for (const action of ['delete', 'move'] as const) await refusal(check(bed, volume, action), ...names);
  await refusal(bed.driver.volumes.replace(bed.pool, volume, { pool: bed.pool, from: refOf(volume, 's') }, never), ...names);
  const commands = await refusal(bed.restore(volume, 's'), ...names);
  assert.deepEqual([await bed.read(volume), await bed.driver.snapshots.list(bed.pool, volume)], ['new', ['s']]);
  return commands;
}

async function mounts(bed: Bed): Promise<void> {
  const volume = await withSnapshot(bed, await bed.custom('default_v', SMALL));
  const point = bed.pathOf(volume, "it's mine; really");
  await mkdir(point);
  ask('mount', '-t', 'tmpfs', 'tmpfs', point);
  try {
    await writeFile(join(point, 'file'), 'kept');
    const [removal] = await refusesAll(bed, volume, point);
    await refusal(bed.driver.volumes.rename(bed.pool, volume, { ...volume, diskName: 'default_w' }), point);
    await refusal(bed.removeVolume(volume), point);
    await bed.restart({ reboot: false });
    assert.equal(await readFile(join(point, 'file'), 'utf8'), 'kept');
    shell(removal);
    await check(bed, volume, 'delete');
  } finally {
    if (existsSync(join(point, 'file'))) ask('umount', point);
  }
}

async function unknownSnapshots(bed: Bed): Promise<void> {
  const volume = await withSnapshot(bed, await bed.custom('default_v', SMALL));
  const { name, path } = bed.pool;
  const place = join(path, 'custom-snapshots/default_v/manual');
  const creation = {
    ceph: `rbd snap create --no-progress ${name}/custom_default_v@snapshot_manual`,
    dir: `mkdir ${place}`,
    cephfs: `mkdir ${bed.pathOf(volume, '.snap/manual')}`,
    btrfs: `btrfs subvolume snapshot -r ${bed.pathOf(volume)} ${place}`,
    zfs: `zfs snapshot ${name}/custom/default_v@snapshot-manual`,
    lvm: `lvcreate --snapshot --name custom_default_v-manual ${bed.driver.definition.capabilities(bed.pool.config).cachesImages ? '' : '--size 4m'} ${name}/custom_default_v`,
    lvmcluster: `lvcreate --snapshot --name custom_default_v-manual --size 4m ${name}/custom_default_v`,
  };
  shell(creation[bed.kind.driver as keyof typeof creation]);
  // From the next start on, it looks like one of ours.
  await bed.restart({ reboot: false });
  const deletion = (): Promise<void> =>
    bed.driver.volumes.checkForeignObjects(bed.pool, volume, { action: 'delete', storedSnapshots: new Set('s') });
  shell((await refusal(deletion(), 'manual'))[0]);
  await deletion();
}

async function poolEntries(bed: Bed): Promise<void> {
  const other = await Bed.make(bed.kind, bed.place, 'entries');
  const directories = ['images/archive', 'archive', 'custom-snapshots/archive'].map((name) => join(other.pool.path, name));
  for (const directory of directories) {
    await mkdir(directory);
    await writeFile(join(directory, 'file'), 'kept');
  }
  await other.restart({ reboot: false });
  await assert.rejects(other.driver.pools.delete(other.pool), /still holds "custom-snapshots\/archive"/);
  shell(`rm ${directories.pop()}/file; rmdir ${other.pool.path}/custom-snapshots/archive`);
  const [removal] = await refusal(other.driver.pools.delete(other.pool), ...directories);
  for (const directory of directories) assert.equal(await readFile(join(directory, 'file'), 'utf8'), 'kept');
  await other.custom('default_v', SMALL);
  shell(removal);
  await other.remove();
}

async function subvolumes(bed: Bed): Promise<void> {
  const container = await bed.launch('c');
  const custom = await bed.custom('default_v');
  const outside = join(bed.pool.path, 'btrbk');
  for (const [volume, layers] of [
    [container, 'rootfs/docker'],
    [custom, 'docker'],
  ] as const) {
    const [root, layer, snapper] = [bed.pathOf(volume), bed.pathOf(volume, layers), bed.pathOf(volume, '.snapshots')];
    shell(`btrfs subvolume create ${layer}; btrfs subvolume snapshot ${layer} ${layer}/child`);
    await withSnapshot(bed, volume);
    shell(
      `btrfs subvolume create ${snapper}; btrfs subvolume snapshot -r ${root} ${snapper}/1; btrfs subvolume snapshot ${root} ${outside}`,
    );
    const [removal = ''] = await refusesAll(bed, volume, `${snapper}/1`);
    assert.doesNotMatch(removal, /docker/);
    await bed.driver.snapshots.delete(bed.pool, refOf(volume, 's'));
    await refusal(bed.removeVolume(volume), `${snapper}/1`);
    shell(removal);
    await bed.removeVolume(volume);
    if (volume === container) await assert.rejects(bed.driver.pools.delete(bed.pool), /in use/);
    else await refusal(bed.driver.pools.delete(bed.pool), `btrfs subvolume "${outside}"`);
    assert.equal(await readFile(join(outside, volume === container ? 'rootfs/note' : 'note'), 'utf8'), 'new');
    shell(`btrfs subvolume delete ${outside}`);
  }
}

async function forgedSubvolumes(bed: Bed): Promise<void> {
  assert.ok(bed.driver.backups !== undefined);
  const [forger, victim] = [await bed.launch('forger'), await bed.launch('victim')];
  const [root, layer] = [bed.pathOf(victim), bed.pathOf(victim, 'rootfs/layer')];
  shell(`btrfs subvolume create ${layer}; echo kept >${layer}/file`);
  const [id, layerId] = [root, layer].map((path) => ask('btrfs', 'inspect-internal', 'rootid', path));
  for (const name of ['missing', 'rootfs', 'rootfs/layer', 'rootfs/bin']) {
    const path = bed.pathOf(forger, `rootfs/${name.length}\nID ${layerId} gen 1 parent ${id} top level ${id} path ${name}`);
    await mkdir(dirname(path), { recursive: true });
    ask('btrfs', 'subvolume', 'create', path);
  }
  for (const volume of [forger, victim]) await check(bed, volume, 'move');
  const request = { snapshots: [], folder: await mkdtemp(join(bed.place.folder, 'streams-')), signal: never };
  const copy = { ...victim, diskName: 'copy' };
  await bed.driver.backups.send(bed.pool, victim, { ...request, extraFiles: {} });
  await bed.driver.backups.receive(bed.pool, copy, request);
  assert.equal(await readFile(bed.pathOf(copy, 'rootfs/layer/file'), 'utf8'), 'kept\n');

  const stray = bed.pathOf(victim, 'stray');
  ask('btrfs', 'subvolume', 'create', stray);
  await rm(request.folder, { recursive: true });
  await bed.driver.backups.send(bed.pool, victim, { ...request, extraFiles: {} });
  await assert.rejects(bed.driver.backups.receive(bed.pool, { ...victim, diskName: 'refused' }, request), /"\/stray" is outside/);
  await rm(request.folder, { recursive: true });
  ask('btrfs', 'subvolume', 'delete', stray);
  await bed.removeVolume(victim);
}

async function lvmSnapshots(bed: Bed): Promise<void> {
  // A thin pool of this size leaves room in the group for snapshots that are not thin.
  const isThin = bed.driver.definition.capabilities(bed.pool.config).cachesImages;
  await bed.withDisks(1, async ([device = '']) => {
    const other = await Bed.make(bed.kind, bed.place, 'backups', { source: device, size: isThin ? '128MiB' : '' });
    const group = other.pool.name;
    const names = (): string[] => ask('lvs', '--noheadings', '-o', 'lv_name', group).split(/\s+/);
    await other.make(DISK);
    for (const [volume, name] of [
      [await other.custom('default_v', SMALL), 'custom_default_v'],
      [DISK, 'custom_default_d.block'],
    ] as const) {
      await withSnapshot(other, volume);
      ask('lvcreate', '--snapshot', '--size', '8m', '--name', 'nightly', `${group}/${name}`);
      if (isThin) ask('lvcreate', '--snapshot', '--name', 'thin', `${group}/${name}`);
      const [removal] = await refusesAll(other, volume, `${group}/nightly`);
      await refusal(other.removeVolume(volume), `${group}/nightly`);
      assert.ok(names().includes('nightly'));
      shell(removal);
      await other.removeVolume(volume);
      assert.equal(names().includes('thin'), isThin);
      if (isThin) ask('lvremove', '--yes', `${group}/thin`);
    }
    await other.remove();
  });
}

async function mountCopies(bed: Bed): Promise<void> {
  const volume = await bed.custom('default_v', SMALL);
  const stranger = spawn('unshare', ['--mount', '--propagation=private', 'sh', '-c', 'echo; exec cat']);
  try {
    await once(stranger.stdout, 'data');
    await bed.removeVolume(volume);
    assert.deepEqual(await bed.driver.volumes.list(bed.pool), []);
  } finally {
    stranger.stdin.end();
    await once(stranger, 'exit');
  }
}
