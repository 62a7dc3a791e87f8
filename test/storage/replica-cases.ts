import assert from 'node:assert/strict';
import { linkSync, statSync, utimesSync, writeFileSync } from 'node:fs';
import { requireDisk } from '@incus/drivers/disk/disk-file.js';
import { withStillDisk } from '@incus/drivers/disk/still-disk.js';
import { createSubvolume } from '@incus/drivers/storage/btrfs/subvolumes.js';
import type { ReplicaOrder } from '@incus/drivers/storage/contract/replicas.js';
import type { VolumeSpec } from '@incus/drivers/storage/contract/specs.js';
import { replicaDiskName } from '@incus/drivers/storage/layout/replica-names.js';
import { type BlockMode, receiveBlocks, sendBlocks } from '@incus/drivers/storage/transport/block-sync.js';
import { channelPair } from '../fixtures/channel-pair.js';
import { Bed, ignore, never, refOf } from './bed.js';
import type { Case } from './driver-suite.js';

const MIB = 1024 ** 2;
const treeOf = (volume: VolumeSpec, label: string): VolumeSpec => ({
  ...volume,
  diskName: replicaDiskName({ key: '0123456789abcdef', volumeId: 1, label }),
});

/** @returns The bytes that were sent. */
async function transfer(send: (order: ReplicaOrder) => Promise<void>, receive: (order: ReplicaOrder) => Promise<void>): Promise<number> {
  const [near, far] = channelPair();
  let sent = 0;
  await Promise.all([
    send({ channel: near, signal: never, onProgress: (bytes) => (sent = bytes) }),
    receive({ channel: far, signal: never, onProgress: ignore }),
  ]);
  return sent;
}

/** The second pool is deleted with the replica trees in it. */
const withPeer = (run: (bed: Bed, peer: Bed) => Promise<void>) => async (bed: Bed) => {
  const peer = await Bed.make(bed.kind, bed.place, 'peer');
  try {
    await run(bed, peer);
  } finally {
    await peer.remove();
    for (const tree of await bed.driver.replicas.list(bed.pool)) await bed.driver.replicas.remove(bed.pool, tree);
  }
};

/** Sends the volume as the state `label`, and removes the state `base` at both ends. */
async function stream(from: Bed, to: Bed, volume: VolumeSpec, label: string, base?: string): Promise<number> {
  const [source, target] = [from.driver.replicas, to.driver.replicas];
  const [tree, earlier] = [treeOf(volume, label), base === undefined ? undefined : treeOf(volume, base)];
  await source.capture(from.pool, volume, tree, never);
  const sent = await transfer(
    async (order) => source.streams?.send(from.pool, tree, earlier, order),
    async (order) => target.streams?.receive(to.pool, tree, earlier, order),
  );
  assert.equal(await target.streams?.idOf(to.pool, tree), (await source.streams?.idOf(from.pool, tree)) ?? 'an ID');
  for (const bed of earlier === undefined ? [] : [from, to]) await bed.driver.replicas.remove(bed.pool, earlier ?? tree);
  return sent;
}

export const REPLICA_CASES: readonly Case[] = [
  {
    name: 'a volume is captured without a pause of its guest, unless it has nested subvolumes',
    kinds: ['btrfs'],
    run: async (bed) => {
      const volume = await bed.custom('default_whole');
      assert.equal(await bed.driver.replicas.capturesAtomically(bed.pool, volume), true);
      await createSubvolume(bed.pathOf(volume, 'nested'));
      assert.equal(await bed.driver.replicas.capturesAtomically(bed.pool, volume), false);
    },
  },
  {
    name: 'replica trees get changed files, are in no list, and become a volume with a snapshot, and trees again',
    run: withPeer(async (bed, peer) => {
      const [volume, { replicas }] = [await bed.custom('default_files'), peer.driver];
      const [first, second] = [treeOf(volume, 'm1'), treeOf(volume, 'm2')];
      const send = (tree: VolumeSpec, doubtedFromMs?: number): Promise<number> =>
        transfer(
          (order) => bed.driver.replicas.sendFiles(bed.pool, bed.pathOf(volume), undefined, { ...order, isLive: false, doubtedFromMs }),
          (order) => replicas.receiveFiles(peer.pool, tree, { ...order, isLive: false, doubtedFromMs }),
        );
      const write = async (text: string): Promise<void> => {
        await bed.write(volume, text);
        utimesSync(bed.pathOf(volume, 'note'), 100, 100);
      };
      await write('old');
      writeFileSync(bed.pathOf(volume, 'one'), 'linked');
      linkSync(bed.pathOf(volume, 'one'), bed.pathOf(volume, 'two'));
      await replicas.create(peer.pool, first, { base: undefined, diskBytes: undefined, signal: never });
      await send(first);
      const sentAtMs = Date.now() - 1000;
      // With the same size and time.
      await write('new');
      await replicas.create(peer.pool, second, { base: first, diskBytes: undefined, signal: never });
      await send(second, sentAtMs);
      await peer.restart({ reboot: true });
      assert.deepEqual(await peer.driver.volumes.list(peer.pool), []);

      const { driver, pool } = peer;
      await driver.replicas.promote(pool, second, volume);
      await driver.replicas.promoteSnapshot(pool, first, refOf(volume, 's'));
      assert.deepEqual([await peer.read(volume), await peer.readSnapshot(volume, 's')], ['new', 'old']);
      assert.equal(statSync(peer.pathOf(volume, 'two')).nlink, 2);
      await driver.replicas.demote(pool, refOf(volume, 's'), first);
      await driver.snapshots.delete(pool, refOf(volume, 's'));
      await driver.replicas.demote(pool, volume, second);
      assert.deepEqual([await peer.read(second), await peer.read(first)], ['new', 'old']);
    }),
  },
  {
    name: 'replica trees get the blocks that differ, and the earlier state stays',
    run: withPeer(async (bed, peer) => {
      const volume: VolumeSpec = { type: 'custom', diskName: 'default_disk', content: 'block', config: { size: '16MiB' } };
      const [first, second, bytes] = [treeOf(volume, 'm1'), treeOf(volume, 'm2'), 16 * MIB];
      const send = async (tree: VolumeSpec, mode: BlockMode): Promise<number> => {
        await peer.driver.replicas.create(peer.pool, tree, { base: tree === first ? undefined : first, diskBytes: bytes, signal: never });
        return transfer(
          async (order) => withStillDisk(await requireDisk(bed.pathOf(volume)), (disk) => sendBlocks(disk, { ...order, mode })),
          async (order) => receiveBlocks(await requireDisk(peer.pathOf(tree)), bytes, { ...order, mode }, ignore),
        );
      };
      await bed.make(volume);
      await bed.write(volume, 'old');
      await send(first, 'data');
      await bed.write(volume, 'new');
      assert.equal(await send(second, 'compare'), MIB);
      await peer.driver.replicas.promote(peer.pool, second, volume);
      assert.deepEqual([await peer.read(volume), await peer.read(first)], ['new', 'old']);
    }),
  },
  {
    name: 'replica trees get only differences as streams, also after the direction has turned',
    kinds: ['btrfs', 'zfs'],
    run: withPeer(async (bed, peer) => {
      const volume = await bed.custom('default_files');
      await bed.fill(volume, 8, 'large');
      assert.ok((await stream(bed, peer, volume, 'm1')) > 8 * MIB);
      for (const round of [2, 3, 4]) {
        await bed.write(volume, `round ${round}`);
        assert.ok((await stream(bed, peer, volume, `m${round}`, `m${round - 1}`)) < MIB);
      }
      await peer.restart({ reboot: true });
      await peer.driver.replicas.promote(peer.pool, treeOf(volume, 'm4'), volume);
      await bed.removeVolume(volume);
      assert.equal(await peer.read(volume), 'round 4');
      for (const round of [5, 6]) {
        await peer.write(volume, `round ${round}`);
        assert.ok((await stream(peer, bed, volume, `m${round}`, `m${round - 1}`)) < MIB);
      }
      assert.equal(await bed.read(treeOf(volume, 'm6')), 'round 6');
    }),
  },
];
