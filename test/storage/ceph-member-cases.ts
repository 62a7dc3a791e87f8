import assert from 'node:assert/strict';
import { readdirSync } from 'node:fs';
import { open } from 'node:fs/promises';
import { diskIn } from '@incus/drivers/disk/disk-file.js';
import type { VolumeSpec } from '@incus/drivers/storage/contract/specs.js';
import { OsdPool } from '@incus/drivers/storage/rbd/osd-pool.js';
import { until } from '../fixtures/until.js';
import type { Bed } from './bed.js';
import type { Case } from './driver-suite.js';

const CONTAINER: VolumeSpec = { type: 'container', diskName: 'moving', config: {} };
const VM: VolumeSpec = { type: 'virtual-machine', diskName: 'moving', config: { size: '16MiB', 'size.state': '16MiB' } };

/** Two members on the kernel's RBD driver. One kernel is enough, because each mapping is a client with its own address and cache. */
export const CEPH_MEMBER_CASES: readonly Case[] = [CONTAINER, VM].flatMap((volume) => [
  {
    name: `members: the target of a ${volume.type} sees what was written after it mapped`,
    kinds: ['ceph'],
    run: between(volume, handover),
  },
  { name: `members: the lost holder of a ${volume.type} cannot write, and can return`, kinds: ['ceph'], run: between(volume, fencing) },
]);

interface Pair {
  readonly volume: VolumeSpec;
  readonly one: Bed;
  readonly two: Bed;
  /** Stands for the database. */
  readonly cluster: { owner: 'one' | 'two' | undefined; isHolderLost: boolean };
}

const mappings = (): string[] => readdirSync('/sys/bus/rbd/devices');
const activate = ({ driver, pool }: Bed, volume: VolumeSpec): Promise<void> => driver.volumes.activate(pool, volume);
const deactivate = ({ driver, pool }: Bed, volume: VolumeSpec): Promise<void> => driver.volumes.deactivate(pool, volume);

/** The volume starts on `one`, and returns there with the content that `work` has left on `two`. */
function between(volume: VolumeSpec, work: (pair: Pair) => Promise<void>): Case['run'] {
  return async (bed) => {
    const cluster: Pair['cluster'] = { owner: undefined, isHolderLost: false };
    const join = (member: string): Promise<Bed> =>
      bed.join(member, {
        storedVolume: ({ diskName }) => (diskName === volume.diskName && cluster.owner === member ? volume : undefined),
        sharing: {
          hasOtherMembers: () => true,
          isElsewhere: ({ diskName }) => diskName === volume.diskName && (cluster.owner ?? member) !== member,
          askAbout: (name) => Promise.resolve({ name, isLost: cluster.isHolderLost }),
        },
      });
    await bed.driver.settled(bed.pool);
    const before = mappings();
    const [one, two] = [await join('one'), await join('two')];
    await one.make(volume);
    await one.driver.settled(one.pool);
    cluster.owner = 'one';
    await work({ volume, one, two, cluster });
    await two.write(volume, 'from two');
    cluster.owner = 'one';
    await deactivate(two, volume);
    await activate(one, volume);
    assert.equal(await one.read(volume), 'from two');
    await one.removeVolume(volume);
    for (const { driver, pool } of [one, two]) await driver.pools.unmount(pool).then(() => driver.stop());
    assert.deepEqual(mappings(), before);
  };
}

async function handover({ volume, one, two, cluster }: Pair): Promise<void> {
  await one.write(volume, 'early');
  const count = mappings().length + (volume === VM ? 2 : 1);
  const source = await one.driver.volumes.prepareHandover?.(one.pool, volume);
  const target = await two.driver.volumes.prepareHandover?.(two.pool, volume);
  await until(() => mappings().length === count, 120_000, 'the mappings of the target');
  await one.snapshot(volume, 'meanwhile');
  await one.write(volume, 'late');
  const receipt = await source?.receipt();
  assert.ok(receipt !== undefined && target !== undefined);
  cluster.owner = 'two';
  await deactivate(one, volume);
  const early = mappings();
  target.accept(receipt);
  await activate(two, volume);
  target.end();
  assert.deepEqual(mappings(), early);
  assert.deepEqual([await two.read(volume), await two.readSnapshot(volume, 'meanwhile')], ['late', 'early']);
}

async function fencing({ volume, one, two, cluster }: Pair): Promise<void> {
  const blocklist = (): Promise<string> => new OsdPool(one.pool).client.ok('ceph', ['osd', 'blocklist', 'ls']);
  const before = await blocklist();
  await one.write(volume, 'acknowledged');
  const guest = await open((await diskIn(one.pathOf(volume))) ?? one.pathOf(volume, 'rootfs/note'), 'r+');
  try {
    await guest.sync();
    Object.assign(cluster, { owner: 'two', isHolderLost: true });
    await activate(two, volume);
    await assert.rejects(
      one.write(volume, 'stale').then(() => guest.sync()),
      /EIO|EROFS/,
    );
  } finally {
    await guest.close();
  }
  assert.equal(await two.read(volume), 'acknowledged');
  assert.notEqual(await blocklist(), before);
  cluster.isHolderLost = false;
  await deactivate(one, volume);
  assert.equal(await blocklist(), before);
}
