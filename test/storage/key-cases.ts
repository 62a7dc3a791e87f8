import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { existsSync } from 'node:fs';
import { type MountEntry, readMounts } from '@incus/drivers/host/disks/mount.js';
import type { VolumeSpec } from '@incus/drivers/storage/contract/specs.js';
import { Bed, never } from './bed.js';
import type { Case } from './driver-suite.js';

/** The keys of ZFS and LVM, checked with the tools of the back end. */

const MIB = 1024 ** 2;

export const ask = (program: string, ...args: readonly string[]): string => execFileSync(program, args, { encoding: 'utf8' }).trim();
export const zfsGet = (keys: string, dataset: string): string[] => ask('zfs', 'get', '-Hp', '-o', 'value', keys, dataset).split('\n');

const mountOf = async (bed: Bed, volume: VolumeSpec): Promise<MountEntry> =>
  (await readMounts()).find(({ mountPoint }) => mountPoint === bed.pathOf(volume)) ?? assert.fail('not mounted');

export const KEY_CASES: readonly Case[] = [
  { name: 'keys: volumes keep their file system and mount options', kinds: ['ceph', 'zfs', 'lvm'], run: fileSystems },
  { name: 'keys: a resize that ended after the device is completed by the next', kinds: ['lvm', 'lvmcluster'], run: halfGrown },
  { name: 'keys: quotas, reservations and block sizes', kinds: ['zfs'], run: datasetKeys },
  { name: 'keys: disks and volumes in block mode reserve their size', kinds: ['zfs'], run: zvolReservations },
  { name: 'keys: mirrors, and copies that are no clones', kinds: ['zfs'], run: zfsPoolKeys },
  { name: 'keys: volume groups and thin pools are renamed', kinds: ['lvm'], run: renames },
  { name: 'keys: stripes, and a volume group that others use', kinds: ['lvm'], run: sharedGroup },
];

async function fileSystems(bed: Bed): Promise<void> {
  const mode: Record<string, string> = bed.kind.driver === 'zfs' ? { 'zfs.block_mode': 'true' } : {};
  const keys = (type: string) => ({ ...mode, 'block.filesystem': type, 'block.mount_options': 'noatime' });
  const volumes = [
    await bed.launch('c', keys('btrfs')),
    await bed.launch('x', { ...keys('xfs'), size: '320MiB' }),
    await bed.custom('default_v', { ...keys('ext4'), size: '24MiB' }),
  ] as const;
  for (const volume of volumes) {
    assert.match((await mountOf(bed, volume)).options, /noatime/);
    await bed.write(volume, 'old');
    await bed.snapshot(volume, 's');
    await bed.write(volume, 'new');
    assert.equal(await bed.readSnapshot(volume, 's'), 'old');
    await bed.restore(volume, 's');
  }
  await bed.driver.settled(bed.pool);
  await bed.restart({ reboot: true });
  for (const volume of volumes) {
    const { type, options } = await mountOf(bed, volume);
    assert.deepEqual([type, options.includes('noatime'), await bed.read(volume)], [volume.config['block.filesystem'], true, 'old']);
  }
  const custom = volumes[2];
  await bed.driver.volumes.setSize(bed.pool, { ...custom, config: { size: '48MiB' } });
  await bed.fill(custom, 26, 'big');
  await bed.driver.volumes.setSize(bed.pool, volumes[1]);
  await assert.rejects(bed.set(custom, { 'block.filesystem': 'xfs' }), /block.filesystem cannot be changed/);
  await assert.rejects(bed.set(custom, { 'block.mount_options': 'nonsense' }), /cannot be mounted with/);
  await bed.set(custom, { 'block.mount_options': 'noexec' });
  assert.match((await mountOf(bed, custom)).options, /noexec/);
  assert.ok(((await bed.driver.volumes.usageBytes(bed.pool, custom)) ?? 0) > 0);
  await bed.driver.images.delete(bed.pool, bed.place.image.fingerprint);
}

async function halfGrown(bed: Bed): Promise<void> {
  const volume = await bed.custom('default_v', { size: '24MiB' });
  ask('lvextend', '--size', '48m', (await mountOf(bed, volume)).source);
  await bed.driver.volumes.setSize(bed.pool, { ...volume, config: { size: '48MiB' } });
  await assert.doesNotReject(bed.fill(volume, 30, 'big'));
}

async function datasetKeys(bed: Bed): Promise<void> {
  const volume = await bed.launch('c', { size: '32MiB', 'zfs.blocksize': '32KiB', 'zfs.use_refquota': 'true' });
  const properties = (): number[] => zfsGet('recordsize,quota,refquota,reservation', `${bed.pool.name}/containers/c`).map(Number);
  assert.deepEqual(properties(), [32_768, 0, 32 * MIB, 0]);
  await bed.snapshot(volume, 's');
  await bed.restore(volume, 's');
  assert.deepEqual(properties(), [32_768, 0, 32 * MIB, 0]);
  await bed.set(volume, { 'zfs.blocksize': '', 'zfs.use_refquota': '', 'zfs.reserve_space': 'true' });
  assert.deepEqual(properties(), [131_072, 32 * MIB, 0, 32 * MIB]);
  await assert.rejects(bed.set(volume, { 'zfs.block_mode': 'true' }), /zfs.block_mode cannot be changed/);
  const block = await bed.launch('b', { size: '32MiB', 'zfs.block_mode': 'true', 'zfs.blocksize': '64KiB' });
  assert.deepEqual(zfsGet('volblocksize,volsize', `${bed.pool.name}/containers/b`).map(Number), [65_536, 32 * MIB]);
  assert.ok(existsSync(bed.pathOf(block, 'rootfs/bin/busybox')));
  await bed.driver.settled(bed.pool);
  await bed.driver.images.delete(bed.pool, bed.place.image.fingerprint);
}

async function zvolReservations(bed: Bed): Promise<void> {
  const config = { size: '16MiB', 'zfs.reserve_space': 'true' };
  const volumes: readonly VolumeSpec[] = [
    { type: 'custom', diskName: 'default_d', content: 'block', config },
    { type: 'custom', diskName: 'default_b', config: { ...config, 'zfs.block_mode': 'true' } },
  ];
  for (const volume of volumes) {
    const reserved = ({ diskName } = volume): number => Number(zfsGet('refreservation', `${bed.pool.name}/custom/${diskName}`)[0]);
    await bed.make(volume);
    assert.ok(reserved() >= 16 * MIB);
    const copy = { ...volume, diskName: `${volume.diskName}2` };
    await bed.driver.volumes.copy(bed.pool, copy, { pool: bed.pool, from: volume }, never);
    assert.ok(reserved(copy) >= 16 * MIB);
    await bed.driver.volumes.setSize(bed.pool, { ...volume, config: { ...volume.config, size: '32MiB' } });
    assert.ok(reserved() >= 32 * MIB);
    await bed.set(copy, { 'zfs.reserve_space': 'false' });
    assert.equal(reserved(copy), 0);
    // It is kept for its clone, without a reservation.
    await bed.removeVolume(volume);
    assert.doesNotMatch(ask('zfs', 'list', '-Hpr', '-o', 'refreservation', bed.pool.name), /[1-9]/);
  }
}

async function zfsPoolKeys(bed: Bed): Promise<void> {
  await bed.withDisks(2, async (devices) => {
    const other = await Bed.make(bed.kind, bed.place, 'mirrored', { source: `mirror=${devices.join(',')}`, size: '' });
    const { name } = other.pool;
    assert.match(ask('zpool', 'status', name), /mirror-0/);
    const volume = await other.launch('c');
    await other.driver.settled(other.pool);
    for (const [value, origin] of Object.entries({ true: /c@copy-/, false: /^-$/, rebase: /@readonly$/ })) {
      await other.setPool({ 'zfs.clone_copy': value });
      await other.driver.volumes.copy(other.pool, { ...volume, diskName: value }, { pool: other.pool, from: volume }, never);
      assert.match(zfsGet('origin', `${name}/containers/${value}`).join(), origin);
    }
    await assert.rejects(other.setPool({ 'zfs.pool_name': 'else' }), /cannot be changed/);
    await other.setPool({ 'zfs.export': 'false' });
    await other.driver.pools.unmount(other.pool);
    assert.deepEqual(zfsGet('type', name), ['filesystem']);
    await other.remove();
  });
}

const report = (fields: string, name: string): string[] =>
  ask('lvs', '--all', '--noheadings', '--nosuffix', '--units', 'b', '-o', fields, name).split(/\s+/);

async function renames(bed: Bed): Promise<void> {
  const other = await Bed.make(bed.kind, bed.place, 'named', { 'lvm.metadata_size': '8MiB', 'lvm.thinpool_metadata_size': '12MiB' });
  const disk: VolumeSpec = { type: 'custom', content: 'block', diskName: 'default_d', config: { size: '16MiB' } };
  await other.make(disk);
  await other.write(disk, 'kept');
  await assert.rejects(other.setPool({ 'lvm.vg_name': bed.pool.name }), /already exists/);
  await other.setPool({ 'lvm.vg_name': 'renamed', 'lvm.thinpool_name': 'thin' });
  const [group = 0, thin] = report('vg_mda_size,lv_metadata_size', 'renamed/thin').map(Number);
  assert.deepEqual([Math.floor(group / MIB), thin], [8, 12 * MIB]);
  assert.equal(await other.read(disk), 'kept');
  await other.custom('default_v', { size: '16MiB' });
  await other.remove();
}

async function sharedGroup(bed: Bed): Promise<void> {
  await bed.withDisks(2, async (devices) => {
    ask('vgcreate', 'shared', ...devices);
    const stripes = { 'volume.lvm.stripes': '2', 'volume.lvm.stripes.size': '128KiB' };
    const other = await Bed.make(bed.kind, bed.place, 'shared', { source: 'shared', size: '64MiB', ...stripes });
    assert.deepEqual(report('stripes,stripe_size', 'shared/IncusThinPool_tdata'), ['2', '131072']);
    ask('lvcreate', '--name', 'foreign', '--thin', '--virtualsize', '8m', 'shared/IncusThinPool');
    await other.remove();
    assert.deepEqual(report('lv_name', 'shared/foreign'), ['foreign']);
    // As on stock servers, an existing thin pool keeps the size of its metadata.
    const before = report('lv_metadata_size', 'shared/IncusThinPool');
    const keys = { source: 'shared', size: '', 'lvm.vg.force_reuse': 'true', 'lvm.thinpool_metadata_size': '12MiB' };
    await (await Bed.make(bed.kind, bed.place, 'existing', keys)).remove();
    assert.deepEqual(report('lv_metadata_size', 'shared/IncusThinPool'), before);
    const thick = { source: 'shared', size: '', 'lvm.use_thinpool': 'false' };
    const reused = await Bed.make(bed.kind, bed.place, 'reused', { ...thick, 'lvm.vg.force_reuse': 'true' });
    await reused.custom('default_v', { size: '16MiB', 'lvm.stripes': '2' });
    assert.deepEqual(report('stripes', 'shared/custom_default_v'), ['2']);
    await reused.remove();
    ask('vgremove', '--force', '--yes', 'shared');
  });
}
