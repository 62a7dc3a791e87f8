import { Inject, Injectable } from '@nestjs/common';
import { Fault, messageOf } from '@incus/base/fault.js';
import type { ClusterMemberConfigKey } from '@incus/api/cluster/cluster.js';
import { joinNetworks } from '@incus/db/repositories/networks/networks.repository.js';
import { joinPools, listStoragePools, setPoolMemberCreated } from '@incus/db/repositories/storage/storage-pools.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { type MemberContent, putOwnContent } from '@incus/db/transfer/member-content.js';
import { InstanceRecovery } from '../../instances/startup/instance-recovery.js';
import { NetworksReconciler } from '../../networks/reconcile/networks.reconciler.js';
import { PoolsReconciler } from '../../storage/pools/pools.reconciler.js';
import { StoreOf } from '../../core/store.port.js';
import type { OwnParts } from './own-parts.js';

/**
 * The instances, volumes, images, forwards, pools and networks of a joining server. Their data stays in place and instances keep running:
 * only the rows move from the server's database to the cluster's.
 */
@Injectable()
export class OwnContent {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(PoolsReconciler) private readonly pools: PoolsReconciler,
    @Inject(NetworksReconciler) private readonly networks: NetworksReconciler,
    @Inject(InstanceRecovery) private readonly instances: InstanceRecovery,
  ) {}

  /** Call before the database is replaced. Keeps the reconcilers from removing objects that the new database does not know yet. */
  async hold(): Promise<void> {
    await this.pools.hold();
    await this.networks.hold();
  }

  /** @param hasJoined False if the server is back on its own database. */
  async release(hasJoined: boolean): Promise<void> {
    try {
      if (hasJoined) await this.instances.followDatabase();
    } finally {
      await this.pools.release();
      await this.networks.release(hasJoined);
    }
  }

  /**
   * Creates the cluster's pools on this server, and keeps those that exist. Networks follow after the join, because the host knows them by
   * the member's name.
   * @param given Values of member-specific keys for new pools and networks.
   * @throws Fault `conflict`
   */
  async enter(nodeId: number, content: Pick<MemberContent, 'own'>, own: OwnParts, given: readonly ClusterMemberConfigKey[]): Promise<void> {
    const keys = [...own.keys, ...given.filter(({ entity, name }) => !own.has(entity, name))];
    const keysOf = (entity: string) => keys.filter((key) => key.entity === entity);
    await this.store.transaction(async (tx) => {
      joinPools(tx, nodeId, keysOf('storage-pool'));
      joinNetworks(tx, nodeId, keysOf('network'));
      for (const pool of listStoragePools(tx, nodeId))
        if (own.has('storage-pool', pool.name)) setPoolMemberCreated(tx, nodeId, pool, pool.config);
    });
    for (const pool of this.store.readNow((view) => listStoragePools(view, nodeId))) {
      if (pool.status !== 'Created') continue;
      try {
        await this.pools.make(pool.id);
      } catch (error) {
        throw new Fault('conflict', `This server cannot use storage pool ${pool.name}: ${messageOf(error)}`, {}, { cause: error });
      }
    }
    await putOwnContent(this.store, content, nodeId);
  }
}
