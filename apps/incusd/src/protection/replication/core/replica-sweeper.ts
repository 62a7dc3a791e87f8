import { Inject, Injectable } from '@nestjs/common';
import { findInstanceById } from '@incus/db/repositories/instances/instances.repository.js';
import {
  changeReplica,
  type CopiedVolume,
  deleteReplica,
  isRemnant,
  NO_COPY,
  passableVolumes,
  type ReplicaRecord,
  replicasOn,
} from '@incus/db/repositories/replication/replicas.repository.js';
import { planReplication, type ReplicationPlan } from '@incus/db/repositories/replication/replication-plans.js';
import { isRemnantNeeded, pinnedVolumes } from '@incus/db/repositories/replication/stand-ins.js';
import type { Store } from '@incus/db/store/store.js';
import { isSharedPool } from '@incus/drivers/storage/registry.js';
import { Log } from '../../../core/log.js';
import { PoolMounts } from '../../../storage/pools/pool-mounts.js';
import { StoreOf } from '../../../core/store.port.js';
import { ReplicaLocks } from './replica-locks.js';
import { Spares } from './spares.js';
import { DIVERGED, snapshotLabel } from './volume-trees.js';
import { type FoundTree, type TreeListing, TreeListings } from './tree-listings.js';

const isTreeOf = ({ volumeId, label }: FoundTree, { id, from, snapshots }: CopiedVolume): boolean =>
  volumeId === id && (label === from?.mark || snapshots.some((snapshot) => snapshotLabel(snapshot.id) === label));

/** Removes the replica trees that a row of this member no longer needs. Trees with any other key are never touched. */
@Injectable()
export class ReplicaSweeper {
  /** The marks that this member is sending, each with the key of its row. */
  private readonly sending = new Map<string, string>();
  readonly listings: TreeListings;

  constructor(
    @StoreOf private readonly store: Store,
    @Inject(PoolMounts) mounts: PoolMounts,
    @Inject(ReplicaLocks) private readonly locks: ReplicaLocks,
    @Inject(Spares) private readonly spares: Spares,
    @Log private readonly log: Log,
  ) {
    this.listings = new TreeListings(mounts);
  }

  /** Protects the trees that `work` captures, and sweeps afterwards. */
  async whileSending<T>(row: ReplicaRecord, mark: string, work: () => Promise<T>): Promise<T> {
    this.sending.set(mark, row.key);
    try {
      return await work();
    } finally {
      this.sending.delete(mark);
      void this.sweepLater(row.id);
    }
  }

  /** Takes the row's lock. Never rejects: the next sweep tries again. */
  async sweepLater(id: number, listing = this.listings.soon()): Promise<void> {
    await listing
      .then((listed) => this.locks.run(id, (row) => this.sweep(row, listed)))
      .catch((error: unknown) => this.log.warn({ err: error, replica: id }, 'could not remove outdated replicas of an instance'));
  }

  /**
   * Must be called while holding the row's lock. A row without an instance is deleted after its trees.
   * @param earlier It may lack newer trees. The work that has made those is followed by a further sweep.
   */
  async sweep(row: ReplicaRecord, earlier: TreeListing): Promise<void> {
    if (row.state !== 'copy') return;
    if (isRemnant(row)) return this.release(row);
    // No sweep follows the deletion of a row, so that needs all its trees.
    const isLast = this.store.readNow((view) => findInstanceById(view, row.instanceId ?? 0)) === undefined;
    const { byKey, isComplete } = isLast ? await this.listings.soon() : earlier;
    const trees = [...byKey.get(row.key)];
    // Before the rows are read: a mark that is no longer being sent is in its row by then.
    const sending = [...this.sending].filter(([, key]) => key === row.key).map(([mark]) => mark);
    const plan = await this.store.read((view) => {
      const instance = findInstanceById(view, row.instanceId ?? 0);
      return instance === undefined ? undefined : planReplication(view, instance, isSharedPool);
    });
    // A move or a failover changes the row without its lock, and then needs all the trees.
    if (plan !== undefined && plan.replicas.find(({ id }) => id === row.id)?.state !== 'copy') return;
    // After a restore of the database, the only complete copy may have a mark that the row does not know.
    if (plan !== undefined && row.takenAt !== undefined && !trees.some(({ label }) => label === row.mark)) return;
    // A failover may count on these volumes for as long as the row lists them. This leaves them to a remnant.
    if (plan === undefined && passableVolumes(row).length > 0) await this.locks.commit(row.id, (tx) => changeReplica(tx, row, NO_COPY));
    if (plan !== undefined && trees.length === 0) return;
    const pinned = this.store.readNow((view) => pinnedVolumes(view, row));
    for (const tree of trees.filter((one) => !pinned.some((volume) => isTreeOf(one, volume))))
      if (!sending.includes(tree.label) && (plan === undefined || !this.isNeeded(tree, row, plan))) await tree.remove();
    if (plan !== undefined || sending.length > 0 || pinned.length > 0 || !isComplete || !isLast) return;
    this.spares.forget(row.key);
    await this.store.transaction(async (tx) => deleteReplica(tx, row.id));
  }

  /** Deletes a remnant that is no longer needed. The row that owns its trees then removes them. */
  private async release(remnant: ReplicaRecord): Promise<void> {
    const owner = await this.store.transaction(async (tx) => {
      if (isRemnantNeeded(tx, remnant)) return undefined;
      deleteReplica(tx, remnant.id);
      return replicasOn(tx, remnant.nodeId).find((row) => row.key === remnant.key && !isRemnant(row));
    });
    if (owner !== undefined) void this.sweepLater(owner.id);
  }

  private isNeeded(tree: FoundTree, row: ReplicaRecord, { instance, volumes, replicas }: ReplicationPlan): boolean {
    const { label, volumeId, pool } = tree;
    const volume = volumes.find((one) => one.id === volumeId && one.pool === pool);
    // A volume that has passed to a different carrier may still be taken from this replica.
    if (volume === undefined && row.volumes.some((one) => isTreeOf(tree, one))) return true;
    // On the instance's own member, these are the bases of the next streams.
    if (row.nodeId === instance.nodeId) return replicas.some(({ mark }) => mark === label);
    if (label === row.mark) return true;
    if (volume === undefined) return false;
    if (label === DIVERGED) return row.takenAt === undefined;
    return label === this.spares.of(row.key).get(volumeId)?.label || volume.snapshots.some(({ id }) => snapshotLabel(id) === label);
  }
}
