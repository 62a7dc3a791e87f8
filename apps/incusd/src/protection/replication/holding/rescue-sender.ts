import { Inject, Injectable } from '@nestjs/common';
import { findInstanceById } from '@incus/db/repositories/instances/instances.repository.js';
import { getNode } from '@incus/db/repositories/cluster/nodes.repository.js';
import type { ReplicaRecord } from '@incus/db/repositories/replication/replicas.repository.js';
import { findVolumeById } from '@incus/db/repositories/storage/storage-volumes.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { requireNoChildren } from '@incus/drivers/storage/contract/volumes.js';
import { Log } from '../../../core/log.js';
import { type Peers, PeersOf } from '../../../core/member/peers.js';
import { PoolMounts } from '../../../storage/pools/pool-mounts.js';
import { StoreOf } from '../../../core/store.port.js';
import type { Greeting } from '../core/protocol.js';
import { ReplicaLink } from '../core/replica-link.js';
import { TreeSender } from '../core/tree-sender.js';
import { DIVERGED, newMark, VolumeTrees } from '../core/volume-trees.js';
import { StrayVolumes } from './stray-volumes.js';

/** Sends what this member had when it was lost to the instance's member, which keeps it as snapshots and then ends the row's state. */
@Injectable()
export class RescueSender {
  constructor(
    @StoreOf private readonly store: Store,
    @PeersOf private readonly peers: Peers,
    @Inject(PoolMounts) private readonly mounts: PoolMounts,
    @Inject(StrayVolumes) private readonly strays: StrayVolumes,
    @Log private readonly log: Log,
  ) {}

  /** Must be called while holding the row's lock, after the demotion. @returns false if the instance has been deleted */
  async send(row: ReplicaRecord, signal: AbortSignal): Promise<boolean> {
    const instance = this.store.readNow((view) => findInstanceById(view, row.instanceId ?? 0));
    const sent: VolumeTrees[] = [];
    for (const volume of row.volumes) {
      const trees = this.mounts.names.includes(volume.pool) ? new VolumeTrees(this.mounts.usable(volume.pool), row.key, volume) : undefined;
      if (trees === undefined) continue;
      const [isHere, hasLeft] = [(await trees.find(DIVERGED)) !== undefined, (await trees.leftSnapshots(row)).length > 0];
      if (!isHere && !hasLeft) continue;
      const now = this.store.readNow((view) => findVolumeById(view, volume.id));
      if (isHere && instance !== undefined && now?.nodeId === instance.nodeId) sent.push(trees);
      else if (!(await this.strays.keep(row, trees)))
        this.log.warn(
          { instance: instance?.name, volume: volume.name },
          'discarding the data of a volume that was deleted since the failover',
        );
    }
    if (instance === undefined) return false;
    for (const trees of sent) await requireNoChildren({ driver: trees.driver, spec: trees.pool }, trees.tree(DIVERGED));
    const owner = this.store.readNow((view) => getNode(view, instance.location));
    const volumes = sent.map(({ volume }) => volume.id);
    const greeting: Greeting = { instance: instance.id, sender: row.nodeId, purpose: 'rescue', mark: newMark(), volumes };
    await ReplicaLink.use(this.peers, owner, greeting, { signal }, async (link) => {
      for (const trees of sent) {
        await TreeSender.sendStill(link, trees, trees.path(trees.tree(DIVERGED)));
        for (const { id, tree } of (await trees.leftSnapshots(row)).toReversed()) {
          await TreeSender.sendStill(link, trees, trees.path(tree), id);
          await link.ask({ do: 'keep', volume: trees.volume.id, snapshot: id });
        }
      }
      await link.commit(row.since);
    });
    return true;
  }
}
