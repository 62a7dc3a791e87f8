import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { existsSync, lstatSync, readdirSync, rmSync } from 'node:fs';
import { copyFile, mkdir, mkdtemp, rm, stat, statfs, utimes, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import type { VolumeSpec } from '@incus/drivers/storage/contract/specs.js';
import { receiveByRsync } from '@incus/drivers/storage/transport/rsync.js';
import { rsyncType, type TransferType, WITH_CHECKSUMS } from '@incus/drivers/storage/transport/volume-transfer.js';
import { FILE_TICK_MS } from '@incus/drivers/storage/transport/doubted-files.js';
import { channelPair } from '../fixtures/channel-pair.js';
import { Bed, ignore, never, noteOf, refOf } from './bed.js';
import { disksGrow, disksTravel, machinesAreClones } from './disk-cases.js';

/** What every storage driver does. Each case begins with an empty pool, and ends with volumes that can be removed. */
export interface Case {
  readonly name: string;
  readonly run: (bed: Bed) => Promise<void>;
  readonly needsLimits?: boolean;
  /** The pool is on disks of this host, which Ceph is not. */
  readonly needsDisks?: boolean;
  /** The kinds of pools that have the feature. Default: all. */
  readonly kinds?: readonly string[];
}

const MIB = 1024 ** 2;
/** Node has no name for an exceeded quota. */
const NO_SPACE = /ENOSPC|EDQUOT|system error -122/;
const IDS = { 'initial.uid': '1000', 'initial.gid': '1001', 'initial.mode': '0750' };

export const CASES: readonly Case[] = [
  {
    name: 'containers are clones of an image',
    run: async (bed) => {
      const [one, two] = [await bed.launch('one'), await bed.launch('two')];
      await bed.write(one, 'mine');
      assert.equal(existsSync(bed.pathOf(two, 'rootfs/note')), false);
      assert.ok(existsSync(bed.pathOf(two, 'rootfs/bin/busybox')));
      assert.equal(lstatSync(bed.pathOf(one)).mode & 0o7777, 0o100);
      await bed.driver.volumes.prepare(bed.pool, one, 1_000_000);
      assert.deepEqual([lstatSync(bed.pathOf(one)).uid, lstatSync(bed.pathOf(two)).uid], [1_000_000, 0]);
      await assert.rejects(bed.launch('one'), /already exists/);
      // Containers outlive the image that they were made of, and a new one unpacks it again.
      await bed.driver.settled(bed.pool);
      // In a thick pool it would reserve a whole volume.
      assert.equal(readdirSync(join(bed.pool.path, 'images')).length, bed.kind.isThick === true ? 0 : 1);
      await bed.driver.images.delete(bed.pool, bed.place.image.fingerprint);
      assert.equal(await bed.read(one), 'mine');
      await bed.removeVolume(two);
      await bed.launch('two');
    },
  },
  {
    name: 'custom volumes have the owner and mode that they were given',
    run: async (bed) => {
      const volume = await bed.custom('default_v', IDS);
      const { uid, gid, mode } = lstatSync(bed.pathOf(volume));
      assert.deepEqual([uid, gid, mode & 0o7777], [1000, 1001, 0o750]);
      assert.deepEqual(await bed.driver.volumes.list(bed.pool), [{ type: 'custom', diskName: 'default_v' }]);
      await assert.rejects(bed.driver.pools.delete(bed.pool), /in use/);
    },
  },
  {
    name: 'snapshots keep what was there, and can be restored in any order',
    run: async (bed) => {
      const volume = await bed.launch('c');
      for (const text of ['first', 'second', 'third']) {
        await bed.write(volume, text);
        await bed.snapshot(volume, text);
      }
      assert.deepEqual(await bed.driver.snapshots.list(bed.pool, volume), ['first', 'second', 'third']);
      await assert.rejects(bed.snapshot(volume, 'first'), /already exists/);
      await assert.rejects(bed.driver.volumes.delete(bed.pool, volume), /snapshots/);
      await bed.write(volume, 'now');
      await bed.driver.snapshots.restore(bed.pool, refOf(volume, 'second'), never);
      assert.equal(await bed.read(volume), 'second');
      await bed.driver.volumes.undoRestore(bed.pool, volume);
      assert.equal(await bed.read(volume), 'now');
      for (const text of ['second', 'third', 'first']) {
        await bed.driver.snapshots.restore(bed.pool, refOf(volume, text), never);
        await bed.driver.volumes.finishRestore(bed.pool, volume);
        assert.equal(await bed.read(volume), text);
        for (const kept of ['first', 'second', 'third']) assert.equal(await bed.readSnapshot(volume, kept), kept);
      }
      await bed.driver.snapshots.rename(bed.pool, refOf(volume, 'second'), 'other');
      await bed.driver.snapshots.delete(bed.pool, refOf(volume, 'first'));
      assert.deepEqual(await bed.driver.snapshots.list(bed.pool, volume), ['other', 'third']);
      assert.equal(await bed.readSnapshot(volume, 'other'), 'second');
      await bed.write(volume, 'again');
      await bed.snapshot(volume, 'first');
      assert.equal(await bed.readSnapshot(volume, 'first'), 'again');
    },
  },
  {
    name: 'a copy has all snapshots and lives without its source',
    run: async (bed) => {
      const source = await bed.custom('default_a');
      await bed.write(source, 'old');
      await bed.snapshot(source, 's');
      await bed.write(source, 'new');
      const copy: VolumeSpec = { type: 'custom', diskName: 'default_b', config: {} };
      await bed.driver.volumes.copy(bed.pool, copy, { pool: bed.pool, from: source }, never);
      await bed.driver.snapshots.create(bed.pool, refOf(copy, 's'), never, { pool: bed.pool, from: refOf(source, 's') });
      const part: VolumeSpec = { type: 'custom', diskName: 'default_c', config: {} };
      await bed.driver.volumes.copy(bed.pool, part, { pool: bed.pool, from: refOf(source, 's') }, never);
      await bed.removeVolume(source);
      assert.deepEqual([await bed.read(copy), await bed.readSnapshot(copy, 's'), await bed.read(part)], ['new', 'old', 'old']);
      await bed.driver.volumes.replace(bed.pool, copy, { pool: bed.pool, from: part }, never);
      await bed.driver.volumes.finishRestore(bed.pool, copy);
      assert.deepEqual([await bed.read(copy), await bed.readSnapshot(copy, 's')], ['old', 'old']);
    },
  },
  {
    name: 'a renamed volume keeps its snapshots, also when the rename is finished after a crash',
    run: async (bed) => {
      const [from, to, last] = [
        await bed.launch('a'),
        { type: 'container', diskName: 'b-b' },
        { type: 'container', diskName: 'c' },
      ] as const;
      await bed.write(from, 'old');
      await bed.snapshot(from, 's-0');
      await bed.driver.volumes.rename(bed.pool, from, to);
      assert.deepEqual(await bed.driver.volumes.list(bed.pool), [to]);
      assert.deepEqual([await bed.read(to), await bed.readSnapshot(to, 's-0')], ['old', 'old']);
      await bed.driver.volumes.finishRename(bed.pool, to, last);
      await bed.driver.volumes.finishRename(bed.pool, to, last);
      assert.deepEqual([await bed.read(last), await bed.readSnapshot(last, 's-0')], ['old', 'old']);
    },
  },
  {
    name: 'a volume takes what its size says, and no more',
    needsLimits: true,
    run: async (bed) => {
      const volume = await bed.custom('default_v', { size: '24MiB' });
      await assert.rejects(bed.fill(volume, 30, 'big'), NO_SPACE);
      await bed.driver.volumes.setSize(bed.pool, { ...volume, config: { size: '48MiB' } });
      await bed.fill(volume, 30, 'big');
      await bed.snapshot(volume, 's');
      await bed.driver.snapshots.restore(bed.pool, refOf(volume, 's'), never);
      await bed.driver.volumes.finishRestore(bed.pool, volume);
      await assert.rejects(bed.fill(volume, 30, 'more'), NO_SPACE);
    },
  },
  {
    name: 'a snapshot from a backup may hold more than its volume, and reserves no more than it needs',
    needsLimits: true,
    run: async (bed) => {
      const volume = await bed.custom('default_v', { size: '16MiB' });
      const bytesIn = async (name: string, mib: number): Promise<number> => {
        const fill = (directory: string): Promise<void> =>
          writeFile(join(directory, 'file'), randomBytes(mib * 1024 ** 2), { flush: true });
        await bed.driver.snapshots.create(bed.pool, refOf(volume, name), never, fill);
        const path = await bed.driver.snapshots.activate(bed.pool, refOf(volume, name));
        assert.equal((await stat(join(path, 'file'))).size, mib * 1024 ** 2);
        const { blocks, bsize } = await statfs(path);
        return blocks * bsize;
      };
      const [small, large] = [await bytesIn('small', 1), await bytesIn('large', 20)];
      if (bed.kind.isThick === true) assert.ok(small <= 16 * 1024 ** 2 && large > small);
    },
  },
  {
    name: 'a volume cannot be smaller than its files',
    needsLimits: true,
    run: async (bed) => {
      // Some drivers let a volume be over its limit, and refuse what is written from then on.
      const refusal = (error: Error): void => assert.match(error.message, /^The files in the volume need more than/);
      const volume = await bed.custom('default_v', { size: '32MiB' });
      await bed.fill(volume, 20, 'big');
      await bed.driver.volumes.setSize(bed.pool, { ...volume, config: { size: '12MiB' } }).catch(refusal);
      assert.equal((await stat(bed.pathOf(volume, 'big'))).size, 20 * MIB);
      await bed.launch('c', { size: '4MiB' }).then(() => undefined, refusal);
    },
  },
  { name: 'virtual machines are clones of an image', run: machinesAreClones },
  { name: 'disks grow and are never cut off', run: disksGrow },
  { name: 'disks are copied with their snapshots, and travel to files and back', run: disksTravel },
  { name: 'volumes travel to another pool, and are refreshed there', run: travels },
  { name: 'the second pass for a running container brings all that changed during the first', run: travelsTwice },
  { name: 'a pool is whole after a restart of the daemon and of the machine', run: survives },
  { name: 'a pool can have a disk of its own', needsLimits: true, needsDisks: true, run: livesOnDisk },
  { name: 'a full pool refuses, and stays as it was', needsLimits: true, needsDisks: true, run: refusesWhenFull },
];

/** All versions have one time, as the files of NixOS or OSTree do. */
async function writeUnseen(bed: Bed, volume: VolumeSpec, text: string): Promise<void> {
  await bed.write(volume, text);
  await utimes(bed.pathOf(volume, noteOf(volume)), 1, 1);
}

async function travelsTwice(bed: Bed): Promise<void> {
  const volume = await bed.launch('c');
  const target = { ...volume, diskName: 'arrived' };
  await writeUnseen(bed, volume, 'old');
  // rsync has listed the second file when it sends the first one.
  await writeFile(bed.pathOf(volume, 'rootfs/large'), randomBytes(4 << 20));
  await writeFile(bed.pathOf(volume, 'rootfs/vanishing'), 'soon gone');
  const [here, there] = channelPair();
  const order = { type: rsyncType(bed.pool), snapshots: [], refresh: false, signal: never };
  const sinceMs = Date.now() - FILE_TICK_MS;
  const onProgress = (bytes: number): void => {
    if (bytes > 1 << 18) rmSync(bed.pathOf(volume, 'rootfs/vanishing'), { force: true });
  };
  const send = (isLast: boolean): Promise<void> =>
    bed.driver.transfers.send(bed.pool, volume, {
      ...order,
      channel: here,
      onProgress,
      allowInconsistent: false,
      ofTwo: { isLast, sinceMs },
    });
  const sendTwice = async (): Promise<void> => {
    await send(false);
    await writeUnseen(bed, volume, 'new');
    await send(true);
  };
  await Promise.all([
    sendTwice(),
    bed.driver.transfers.receive(bed.pool, target, { ...order, channel: there, onProgress: ignore, twice: true }),
  ]);
  assert.equal(await bed.read(target), 'new');
  assert.equal(existsSync(bed.pathOf(target, 'rootfs/vanishing')), false);
}

async function travels(bed: Bed): Promise<void> {
  const other = await Bed.make(bed.kind, bed.place, 'other');
  try {
    const volume = await bed.launch('c');
    await writeUnseen(bed, volume, 'old');
    await bed.snapshot(volume, 's');
    await writeUnseen(bed, volume, 'new');
    await other.driver.volumes.copy(other.pool, { ...volume, diskName: 'copied' }, { pool: bed.pool, from: volume }, never);
    assert.equal(await other.read({ ...volume, diskName: 'copied' }), 'new');
    for (const type of bed.driver.transfers.types(bed.pool)) {
      const target = { ...volume, diskName: `by-${type.method}` };
      const send = async (snapshots: readonly string[], refresh: boolean, features = type.features): Promise<void> => {
        const [here, there] = channelPair();
        const order = { type: { ...type, features }, snapshots, refresh, signal: never, onProgress: ignore };
        await Promise.all([
          bed.driver.transfers.send(bed.pool, volume, { ...order, channel: here, allowInconsistent: false }),
          other.driver.transfers.receive(other.pool, target, { ...order, channel: there, twice: false }),
        ]);
      };
      await send(['s'], false);
      assert.deepEqual([await other.read(target), await other.readSnapshot(target, 's')], ['new', 'old']);
      if (type.method !== 'rsync') continue;
      await bed.write(volume, 'newer');
      await send([], true);
      await other.driver.volumes.finishRestore(other.pool, target);
      assert.deepEqual([await other.read(target), await other.readSnapshot(target, 's')], ['newer', 'old']);
      // The target's file differs only in its content. A stock source has no checksums.
      for (const features of [type.features, type.features.filter((one) => one !== WITH_CHECKSUMS)]) {
        await other.write(target, 'other');
        for (const path of [bed.pathOf(volume, noteOf(volume)), other.pathOf(target, noteOf(target))]) await utimes(path, 1000, 1000);
        await send([], true, features);
        await other.driver.volumes.finishRestore(other.pool, target);
        assert.equal(await other.read(target), 'newer');
      }
      await refusesHiddenChange(bed, type);
    }
    await exports(bed, other);
  } finally {
    await other.remove();
  }
}

/** A stock target would skip a file that differs from that of the snapshot only in its content. */
async function refusesHiddenChange(bed: Bed, type: TransferType): Promise<void> {
  const volume = await bed.custom('default_h');
  const write = async (text: string): Promise<void> => {
    await bed.write(volume, text);
    await utimes(bed.pathOf(volume, noteOf(volume)), 1000, 1000);
  };
  await write('old');
  await bed.snapshot(volume, 's');
  await write('new');
  const [here, there] = channelPair();
  const features = type.features.filter((one) => one !== WITH_CHECKSUMS);
  const order = { type: { ...type, features }, snapshots: ['s'], refresh: false, signal: never, onProgress: ignore };
  const folder = await mkdtemp(join(bed.place.folder, 'stock-'));
  await Promise.all([
    assert.rejects(bed.driver.transfers.send(bed.pool, volume, { ...order, channel: here, allowInconsistent: false }), /kept its size/),
    receiveByRsync(bed.place.sidecar, folder, there, { features, signal: never, onProgress: ignore }),
  ]);
  await rm(folder, { recursive: true });
}

/** The driver's own format for backups, where it has one. */
async function exports(bed: Bed, other: Bed): Promise<void> {
  if (bed.driver.backups === undefined || other.driver.backups === undefined) return;
  const volume = await bed.custom('default_e');
  await bed.write(volume, 'old');
  await bed.snapshot(volume, 's');
  await bed.write(volume, 'new');
  const folder = await mkdtemp(join(bed.place.folder, 'streams-'));
  try {
    const [sent, arrived] = [join(folder, 'sent'), join(folder, 'arrived')];
    for (const one of [sent, arrived]) await mkdir(one);
    const files = await bed.driver.backups.send(bed.pool, volume, { snapshots: ['s'], extraFiles: {}, folder: sent, signal: never });
    for (const { name, path } of files) {
      await mkdir(join(arrived, name, '..'), { recursive: true });
      await copyFile(path, join(arrived, name));
    }
    await other.driver.backups.receive(other.pool, volume, { snapshots: ['s'], folder: arrived, signal: never });
    assert.deepEqual([await other.read(volume), await other.readSnapshot(volume, 's')], ['new', 'old']);
  } finally {
    await rm(folder, { recursive: true });
  }
}

async function survives(bed: Bed): Promise<void> {
  const [container, custom] = [await bed.launch('c'), await bed.custom('default_v')];
  for (const volume of [container, custom]) {
    await bed.write(volume, 'old');
    await bed.snapshot(volume, 's');
    await bed.write(volume, 'new');
  }
  await bed.driver.settled(bed.pool);
  for (const reboot of [false, true]) {
    await bed.restart({ reboot });
    for (const volume of [container, custom])
      assert.deepEqual([await bed.read(volume), await bed.readSnapshot(volume, 's')], ['new', 'old']);
    const { space } = await bed.driver.pools.resources(bed.pool);
    assert.ok(space.used > 0 && space.total > space.used);
    await bed.removeVolume(await bed.launch('another'));
  }
}

async function livesOnDisk(bed: Bed): Promise<void> {
  await bed.withDisks(1, async ([device = '']) => {
    for (const wipe of ['', 'true']) {
      const other = await Bed.make(bed.kind, bed.place, 'own-disk', { source: device, size: '', 'source.wipe': wipe });
      try {
        const volume = await other.custom('default_v');
        await other.write(volume, 'kept');
        await other.restart({ reboot: true });
        assert.equal(await other.read(volume), 'kept');
        assert.equal(other.pool.config['volatile.initial_source'], device);
        assert.notEqual(other.pool.config['source'], device);
      } finally {
        await other.remove();
      }
    }
  });
}

async function refusesWhenFull(bed: Bed): Promise<void> {
  // One copy fits, two do not. File systems of pools need some of the room for themselves.
  const small = await Bed.make(bed.kind, bed.place, 'small', { size: bed.kind.driver === 'lvm' ? '160MiB' : '200MiB' });
  try {
    const volume = await bed.custom('default_v', { size: '110MiB' });
    await bed.fill(volume, 90, 'big');
    const copy = (diskName: string): Promise<void> =>
      small.driver.volumes.copy(small.pool, { ...volume, diskName }, { pool: bed.pool, from: volume }, never);
    await copy('default_one');
    await assert.rejects(copy('default_two'), /space|quota/i);
    assert.deepEqual(await small.driver.volumes.list(small.pool), [{ type: 'custom', diskName: 'default_one' }]);
    assert.equal((await stat(small.pathOf({ type: 'custom', diskName: 'default_one' }, 'big'))).size, 90 * MIB);
    await small.removeVolume({ type: 'custom', diskName: 'default_one' });
  } finally {
    await small.remove();
  }
}
