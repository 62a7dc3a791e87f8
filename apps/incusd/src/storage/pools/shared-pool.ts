import { conflict } from '@incus/base/fault.js';
import { hasFinalFence } from '@incus/db/repositories/cluster/nodes-leases.repository.js';
import { findNodeById, type NodeRecord } from '@incus/db/repositories/cluster/nodes.repository.js';
import { membersWithPool } from '@incus/db/repositories/storage/storage-pools.repository.js';
import type { Store } from '@incus/db/store/store.js';
import type { FormerHolder, PoolSharing, VolumeRef } from '@incus/drivers/storage/contract/specs.js';
import type { Peers } from '../../core/member/peers.js';
import type { ThisMember } from '../../core/member/this-member.js';
import { rowOf } from '../core/volume-names.js';

const MAJORITY_MS = 10_000;

/** Answers a driver's questions about the other members that use a pool. */
export class SharedPool implements PoolSharing {
  constructor(
    private readonly pool: string,
    private readonly store: Store,
    private readonly thisMember: ThisMember,
    private readonly peers: Peers,
  ) {}

  hasOtherMembers(): boolean {
    return this.store.readNow((view) => membersWithPool(view, this.pool)).some((id) => id !== this.thisMember.id);
  }

  isElsewhere(volume: VolumeRef): boolean {
    const { id } = this.thisMember;
    return this.store.readNow((view) => rowOf(view, this.pool, volume, id) === undefined && rowOf(view, this.pool, volume) !== undefined);
  }

  async askAbout(member: string, volume: VolumeRef): Promise<FormerHolder> {
    // A member that is cut off still has the row, and would fence the member that has taken over.
    await this.store.caughtUp(MAJORITY_MS);
    const node = this.store.readNow((view) => findNodeById(view, Number(member)));
    const mayBeStranger = node === undefined || node.id === this.thisMember.id;
    const isLost = mayBeStranger || (await this.cannotLetGo(node));
    if (this.store.readNow((view) => rowOf(view, this.pool, volume, this.thisMember.id)) === undefined)
      throw conflict(`Volume "${volume.diskName}" belongs to a different cluster member`);
    return { name: node?.name ?? 'a former member', isLost, mayBeStranger };
  }

  private async cannotLetGo(node: NodeRecord): Promise<boolean> {
    if (this.store.readNow((view) => hasFinalFence(view, node.id)) || !this.peers.isHostUp(node)) return true;
    // Its guests still use their volumes, so a short stall must not cut it off from the pool.
    if (this.peers.isStalled(node)) return this.peers.silentMs(node.identity?.member ?? '') > 0;
    // A member that does not reply is asked again, until it counts as offline.
    return !(await this.peers.call(node, 'poolAnswers', { pool: this.pool }, { timeoutMs: MAJORITY_MS }).catch(() => true));
  }
}
