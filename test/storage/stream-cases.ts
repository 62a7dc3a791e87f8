import assert from 'node:assert/strict';
import { mkdtemp, rm, symlink, truncate } from 'node:fs/promises';
import { join } from 'node:path';
import type { VolumeSpec } from '@incus/drivers/storage/contract/specs.js';
import { channelPair } from '../fixtures/channel-pair.js';
import { Bed, ignore, never, refOf } from './bed.js';
import type { Case } from './driver-suite.js';
import { ask, zfsGet } from './key-cases.js';

/** Send streams of ZFS. */

const MIB = 1024 ** 2;
const VOLUMES: Readonly<Record<string, VolumeSpec>> = {
  'a container': { type: 'container', diskName: 'c', config: {} },
  'a virtual machine': { type: 'virtual-machine', diskName: 'v', config: { size: '16MiB' } },
  'a disk': { type: 'custom', content: 'block', diskName: 'default_d', config: { size: '16MiB' } },
  'a volume in block mode': { type: 'custom', diskName: 'default_b', config: { size: '16MiB', 'zfs.block_mode': 'true' } },
};

const betweenPools = (name: string, run: (bed: Bed, other: Bed) => Promise<void>): Case => ({
  name: `streams: ${name}`,
  kinds: ['zfs'],
  run: async (bed) => {
    const other = await Bed.make(bed.kind, bed.place, 'target');
    try {
      await run(bed, other);
    } finally {
      await other.remove();
    }
  },
});

export const STREAM_CASES: readonly Case[] = [
  ...Object.entries(VOLUMES).map(([what, volume]) =>
    betweenPools(`differences refresh ${what}`, (bed, other) => refreshes(bed, other, volume)),
  ),
  betweenPools('a delegated dataset keeps its children', keepsChildren),
  betweenPools('a bad one leaves nothing', refusesBadStreams),
];

/** @returns the bytes of the largest stream */
async function send(bed: Bed, other: Bed, volume: VolumeSpec, snapshots: readonly string[], refresh: boolean): Promise<number> {
  const [here, there] = channelPair();
  const order = { type: bed.driver.transfers.types(bed.pool)[0] ?? assert.fail(), snapshots, refresh, signal: never };
  let largest = 0;
  const onProgress = (bytes: number): void => void (largest = Math.max(largest, bytes));
  await Promise.all([
    bed.driver.transfers.send(bed.pool, volume, { ...order, channel: here, allowInconsistent: false, onProgress }),
    other.driver.transfers.receive(other.pool, volume, { ...order, channel: there, twice: false, onProgress: ignore }),
  ]);
  return largest;
}

async function refreshes(bed: Bed, other: Bed, volume: VolumeSpec): Promise<void> {
  const advance = async (name: string): Promise<void> => {
    await bed.write(volume, name);
    await bed.snapshot(volume, name);
    await bed.write(volume, `after ${name}`);
  };
  const replicate = async (snapshot: string, refresh: boolean): Promise<void> => {
    const order = { snapshots: [snapshot], refresh, signal: never };
    assert.ok(await other.driver.transfers.replicate?.(other.pool, volume, { pool: bed.pool, from: volume }, order));
  };
  await bed.make(volume);
  if (volume.content === undefined) await bed.fill(volume, 2, 'big');
  await advance('one');
  await replicate('one', false);
  await advance('two');
  await replicate('two', true);
  assert.equal(await other.read(volume), 'after two');
  await other.driver.snapshots.delete(other.pool, refOf(volume, 'two'));
  await other.driver.volumes.undoRestore(other.pool, volume);
  assert.equal(await other.read(volume), 'after one');
  assert.ok((await send(bed, other, volume, ['two'], true)) < MIB);
  await other.driver.volumes.finishRestore(other.pool, volume);
  await other.restart({ reboot: false });
  assert.equal(await other.read(volume), 'after two');
  for (const name of ['one', 'two']) assert.equal(await other.readSnapshot(volume, name), name);
  assert.deepEqual(await other.driver.pools.boundSnapshots(other.pool), []);
}

async function keepsChildren(bed: Bed, other: Bed): Promise<void> {
  const volume = await bed.launch('c', { 'zfs.delegate': 'true' });
  const childOf = ({ pool }: Bed, name = 'c'): string => `${pool.name}/containers/${name}/child`;
  const mountPoint = join(bed.place.folder, 'chosen-by-container');
  ask('zfs', 'create', '-u', '-o', `mountpoint=${mountPoint}`, '-o', 'user:note=kept', childOf(bed));
  assert.equal(await bed.driver.volumes.delegate?.(bed.pool, volume), `${bed.pool.name}/containers/c`);
  ask('zfs', 'snapshot', `${childOf(bed)}@own`);
  await bed.snapshot(volume, 'first');
  await bed.driver.snapshots.rename(bed.pool, refOf(volume, 'first'), 's');
  await bed.restore(volume, 's');
  await bed.driver.volumes.setSize(bed.pool, { ...volume, config: { size: '64MiB' } });
  await bed.driver.volumes.copy(bed.pool, { ...volume, diskName: 'copy' }, { pool: bed.pool, from: volume }, never);
  await send(bed, other, volume, ['s'], false);
  await send(bed, other, volume, [], true);
  await other.driver.volumes.finishRestore(other.pool, volume);
  for (const child of [childOf(bed), childOf(bed, 'copy'), childOf(other)])
    assert.deepEqual(zfsGet('user:note,zoned,mounted', child), ['kept', 'on', 'no']);
  assert.deepEqual(
    [childOf(bed), childOf(other)].flatMap((child) => zfsGet('mountpoint', child)),
    [mountPoint, 'legacy'],
  );
  for (const label of ['own', 'snapshot-s'])
    assert.deepEqual(zfsGet('guid', `${childOf(other)}@${label}`), zfsGet('guid', `${childOf(bed)}@${label}`));
}

async function refusesBadStreams(bed: Bed, other: Bed): Promise<void> {
  assert.ok(bed.driver.backups !== undefined && other.driver.backups !== undefined);
  const volume = await bed.launch('c');
  await symlink('rootfs', bed.pathOf(volume, 'link'));
  await bed.snapshot(volume, 's');
  await rm(bed.pathOf(volume, 'link'));
  const request = { snapshots: ['s'], folder: await mkdtemp(join(bed.place.folder, 'streams-')), signal: never };
  await bed.driver.backups.send(bed.pool, volume, { ...request, extraFiles: {} });
  await assert.rejects(other.driver.backups.receive(other.pool, volume, request), /"link" is a symbolic link/);
  await truncate(join(request.folder, 'container.bin'), 400);
  await assert.rejects(other.driver.backups.receive(other.pool, volume, request), /Failed ZFS receive/);
  await rm(request.folder, { recursive: true });
  await assert.rejects(other.driver.backups.receive(other.pool, volume, request), /Could not find/);
  assert.doesNotMatch(ask('zfs', 'list', '-r', other.pool.name), /staging\/|containers\//);
}
