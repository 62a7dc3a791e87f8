import { dirname } from 'node:path';
import { invariant } from '@incus/base/invariant.js';
import { makePlace } from '../block/mounted-places.js';
import type { ReplicaOrder } from '../contract/replicas.js';
import type { PoolSpec, VolumeRef } from '../contract/specs.js';
import { isReplicaName } from '../layout/replica-names.js';
import { freeVolumePath, stagingPath, volumePath } from '../layout/volume-layout.js';
import { receiveStream, sendStream } from '../transport/stream-programs.js';
import type { NativeReplicas } from '../tree-driver/tree-parts.js';
import { datasetPart, isBuried, labelPart, listBelow, property, randomName, REPLICA_SNAPSHOT, zfs } from './datasets.js';
import { isTemporary } from './foreign-datasets.js';
import { partsOf } from './send-streams.js';
import { receiveCommand, sendCommand } from './transfer.js';
import { mountedPool } from './zfs-back-end.js';

/**
 * Replication by `zfs send -i`. A captured tree is a read-only clone, and its origin is what is sent. A received tree is a read-only
 * clone of the previous one, with the received snapshot.
 */
export class ZfsReplicas implements NativeReplicas {
  readonly format = 'zfs';

  async idOf(pool: PoolSpec, tree: VolumeRef): Promise<string | undefined> {
    const snapshot = await snapshotOf(pool, tree);
    return snapshot === undefined ? undefined : property(snapshot, 'guid');
  }

  /** In block mode the files are sent by rsync. */
  async seal(pool: PoolSpec, tree: VolumeRef): Promise<void> {
    const dataset = await datasetOf(pool, tree);
    if ((await property(dataset, 'type')) === 'filesystem') await zfs('set', 'readonly=on', dataset);
  }

  async branch(pool: PoolSpec, tree: VolumeRef, path: string): Promise<void> {
    await mountedPool(pool).files.cloneSnapshot(await requireSnapshot(pool, tree), path);
  }

  async send(pool: PoolSpec, tree: VolumeRef, base: VolumeRef | undefined, order: ReplicaOrder): Promise<void> {
    const since = base === undefined ? undefined : await requireSnapshot(pool, base);
    await sendStream(sendCommand(await requireSnapshot(pool, tree), since, ['-c', '-L']), () => order.channel.output(), order);
  }

  async receive(pool: PoolSpec, tree: VolumeRef, base: VolumeRef | undefined, order: ReplicaOrder): Promise<void> {
    const { files, trees } = mountedPool(pool);
    if (base !== undefined) await this.freeAncestors(pool, base);
    const origin = base === undefined ? undefined : await requireSnapshot(pool, base);
    const staged = stagingPath(pool.path, 'receive');
    const dataset = await files.find(staged);
    try {
      await makePlace(staged);
      await zfs('create', '-p', dirname(dataset));
      await receiveStream(receiveCommand(`${dataset}@${REPLICA_SNAPSHOT}${randomName()}`, origin), () => order.channel.input(), order);
      await zfs('set', 'readonly=on', dataset);
      await files.adopt(staged);
      await trees.move(staged, await freeVolumePath(pool, tree));
    } catch (error) {
      await trees.discard(staged);
      throw error;
    }
  }

  /** A removed tree stays for as long as it has clones. Without a promotion, every earlier state of a copy would keep its space. */
  async freeAncestors(pool: PoolSpec, volume: VolumeRef): Promise<void> {
    const path = volumePath(pool, volume);
    for (const { trees, placeOf } of partsOf(mountedPool(pool), volume)) {
      const dataset = await trees.find(placeOf(path));
      const origin = (await listBelow(dataset, 'filesystem,volume'))[0]?.origin ?? '';
      // A captured tree must keep its origin, and an image must keep its snapshot for its other clones.
      const isOfCopy = isReplicaName(volume.diskName) && isTemporary(origin) && (await snapshotOf(pool, volume)) !== origin;
      if (!isBuried(pool, datasetPart(origin)) || !(isOfCopy || labelPart(origin).startsWith(REPLICA_SNAPSHOT))) continue;
      await zfs('promote', dataset);
      await trees.unearth(datasetPart(origin));
    }
  }
}

const datasetOf = (pool: PoolSpec, tree: VolumeRef): Promise<string> => mountedPool(pool).files.find(volumePath(pool, tree));

/** The snapshot that has exactly the content of a read-only tree. */
async function snapshotOf(pool: PoolSpec, tree: VolumeRef): Promise<string | undefined> {
  const [own, ...below] = await listBelow(await datasetOf(pool, tree));
  if (own === undefined || own.isZvol || (await property(own.name, 'readonly')) !== 'on') return undefined;
  const received = below.findLast(({ name, isDoomed }) => !isDoomed && name.startsWith(`${own.name}@${REPLICA_SNAPSHOT}`));
  return received?.name ?? (own.origin.includes('@') ? own.origin : undefined);
}

async function requireSnapshot(pool: PoolSpec, tree: VolumeRef): Promise<string> {
  const snapshot = await snapshotOf(pool, tree);
  invariant(snapshot !== undefined, 'only trees with an ID are streamed');
  return snapshot;
}
