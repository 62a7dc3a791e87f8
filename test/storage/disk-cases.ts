import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { existsSync } from 'node:fs';
import { mkdtemp, rename, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { CUSTOM_DISK_LAYOUT, MACHINE_LAYOUT, packedParts, unpackParts } from '@incus/drivers/image/backup/backup-layout.js';
import { packBackup } from '@incus/drivers/image/backup/backup-pack.js';
import { diskBytesIn, holdsDisk } from '@incus/drivers/disk/disk-file.js';
import type { ImageFiles } from '@incus/drivers/storage/contract/images.js';
import type { VolumeSpec } from '@incus/drivers/storage/contract/specs.js';
import { diskType } from '@incus/drivers/storage/transport/volume-transfer.js';
import { channelPair } from '../fixtures/channel-pair.js';
import { Bed, ignore, KINDS, never, refOf } from './bed.js';

/** Disks of virtual machines, and custom volumes that are disks: files in some pools, devices in others. */

const MIB = 1024 ** 2;
const MACHINE: VolumeSpec = { type: 'virtual-machine', diskName: 'v', config: { size: '16MiB', 'size.state': '16MiB' } };
const DISK: VolumeSpec = { type: 'custom', diskName: 'default_d', content: 'block', config: { size: '16MiB' } };
const DISC: VolumeSpec = { type: 'custom', diskName: 'default_i.iso', content: 'iso', config: { size: '16MiB' } };

export async function disksGrow(bed: Bed): Promise<void> {
  for (const volume of [MACHINE, DISK]) {
    await bed.make(volume);
    const bytes = (): Promise<number> => diskBytesIn(bed.pathOf(volume));
    assert.equal(await bytes(), 16 * MIB);
    await bed.write(volume, 'old');
    await bed.snapshot(volume, 's');
    await bed.write(volume, 'new');
    await bed.driver.volumes.setSize(bed.pool, { ...volume, config: { ...volume.config, size: '32MiB' } });
    assert.equal(await bytes(), 32 * MIB);
    await assert.rejects(bed.driver.volumes.setSize(bed.pool, volume), /cannot be shrunk/);
    assert.equal(await bed.read(volume), 'new');
    await bed.driver.snapshots.restore(bed.pool, refOf(volume, 's'), never);
    await bed.driver.volumes.finishRestore(bed.pool, volume);
    assert.deepEqual([await bed.read(volume), await bytes()], ['old', 16 * MIB]);
  }
}

export async function machinesAreClones(bed: Bed): Promise<void> {
  const folder = await mkdtemp(join(bed.place.folder, 'image-'));
  const [raw, packed, metadata] = ['raw', 'disk', 'metadata.tar'].map((name) => join(folder, name)) as [string, string, string];
  await writeFile(raw, 'of the image'.padEnd(8 * MIB));
  await writeFile(join(folder, 'metadata.yaml'), 'architecture: x86_64\ncreation_date: 1\n');
  execFileSync('qemu-img', ['convert', '-f', 'raw', '-O', 'qcow2', raw, packed]);
  execFileSync('tar', ['--create', '--file', metadata, '--directory', folder, 'metadata.yaml']);
  const image: ImageFiles = { fingerprint: randomBytes(32).toString('hex'), metadataPath: metadata, rootfsPath: packed };
  const launch = (volume: VolumeSpec): Promise<void> => bed.driver.images.createVolume(bed.pool, volume, image, ignore, never);
  const other = { ...MACHINE, diskName: 'w' };
  for (const volume of [MACHINE, other]) await launch(volume);
  await bed.write(MACHINE, 'mine');
  await bed.driver.settled(bed.pool);
  await assert.rejects(launch({ ...MACHINE, diskName: 'x', config: { size: '4MiB' } }), /exceeds specified volume size/);
  await bed.driver.images.delete(bed.pool, image.fingerprint);
  assert.deepEqual([await bed.read(MACHINE), await bed.read(other)], ['mine', '']);
  assert.equal(await diskBytesIn(bed.pathOf(other)), 16 * MIB);
  await bed.removeVolume(other);
  const unified = { fingerprint: randomBytes(32).toString('hex'), metadataPath: join(folder, 'unified.tar'), rootfsPath: undefined };
  await rename(packed, join(folder, 'rootfs.img'));
  execFileSync('tar', ['--create', '--file', unified.metadataPath, '--directory', folder, 'metadata.yaml', 'rootfs.img']);
  await bed.driver.images.createVolume(bed.pool, other, unified, ignore, never);
  await bed.driver.settled(bed.pool);
  assert.equal(await diskBytesIn(bed.pathOf(other)), 16 * MIB);
  assert.equal(
    existsSync(join(bed.pool.path, 'images', unified.fingerprint + (bed.kind.driver === 'ceph' ? '_ext4' : ''))),
    bed.kind.isThick !== true,
  );
  await bed.driver.images.delete(bed.pool, unified.fingerprint);
  await rm(folder, { recursive: true });
}

/** By all ways that disks have: clones, copies to another kind of pool, connections, backups. */
export async function disksTravel(bed: Bed): Promise<void> {
  const files = await Bed.make(KINDS['dir'] ?? assert.fail(), bed.place, 'files');
  try {
    for (const volume of [MACHINE, DISK, DISC]) {
      const named = (name: string): VolumeSpec => ({ ...volume, diskName: volume.diskName.replace(/[vdi](\.iso)?$/, `${name}$1`) });
      await bed.make(volume);
      await bed.write(volume, 'old');
      await bed.snapshot(volume, 's');
      await bed.write(volume, 'new');
      const there = async (where: Bed, copy: VolumeSpec): Promise<void> => {
        assert.deepEqual([await where.read(copy), await where.readSnapshot(copy, 's')], ['new', 'old'], copy.diskName);
        assert.equal(await diskBytesIn(where.pathOf(copy)), 16 * MIB);
      };
      await copyWhole(bed, volume, bed, named('clone'));
      await copyWhole(bed, volume, files, volume);
      await there(files, volume);
      await bed.removeVolume(volume);
      await there(bed, named('clone'));
      await copyWhole(files, volume, bed, volume);
      await there(bed, volume);
      await send(bed, volume, named('sent'));
      await there(bed, named('sent'));
      await unpack(bed, volume, named('unpacked'));
      await there(bed, named('unpacked'));
      await bed.restart({ reboot: true });
      await there(bed, volume);
      await bed.empty();
      await files.empty();
    }
  } finally {
    await files.remove();
  }
}

export async function copyWhole(from: Bed, volume: VolumeSpec, to: Bed, copy: VolumeSpec): Promise<void> {
  await to.driver.volumes.copy(to.pool, copy, { pool: from.pool, from: volume }, never);
  await from.driver.snapshots.activate(from.pool, refOf(volume, 's'));
  const snapshot = { ...refOf(copy, 's'), ...(copy.content === undefined ? {} : { content: copy.content }) };
  await to.driver.snapshots.create(to.pool, snapshot, never, { pool: from.pool, from: refOf(volume, 's') });
}

export async function send(bed: Bed, volume: VolumeSpec, copy: VolumeSpec): Promise<void> {
  const [type] = bed.driver.transfers.types(bed.pool).filter(({ method }) => method === 'rsync');
  assert.ok(type !== undefined);
  const [here, there] = channelPair();
  const order = { type: diskType(type), snapshots: ['s'], refresh: false, signal: never, onProgress: ignore };
  await Promise.all([
    bed.driver.transfers.send(bed.pool, volume, { ...order, channel: here, allowInconsistent: false }),
    bed.driver.transfers.receive(bed.pool, copy, { ...order, channel: there, twice: false }),
  ]);
}

export async function unpack(bed: Bed, volume: VolumeSpec, copy: VolumeSpec): Promise<void> {
  const layout = volume.type === 'custom' ? CUSTOM_DISK_LAYOUT : MACHINE_LAYOUT;
  const target = join(bed.place.folder, 'backup.tar');
  const reached = await bed.driver.snapshots.activate(bed.pool, refOf(volume, 's'));
  const trees = [...(await packedParts(layout, reached, 's')), ...(await packedParts(layout, bed.pathOf(volume)))];
  await packBackup({ index: 'name: v\n', config: volume.type === 'custom' ? undefined : 'name: v\n', trees, compression: 'gzip', target });
  await bed.driver.volumes.create(bed.pool, copy, never, (directory, disk) =>
    unpackParts(target, layout, undefined, { directory, disk }, never),
  );
  const { type, diskName, content } = copy;
  const snapshot = { type, diskName, snapshot: 's', ...(content === undefined ? {} : { content }) };
  await bed.driver.snapshots.create(bed.pool, snapshot, never, (directory, disk) =>
    unpackParts(target, layout, 's', { directory, disk }, never),
  );
  assert.ok(await holdsDisk(bed.pathOf(copy)));
  await rm(target);
}
