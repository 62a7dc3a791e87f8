import { Injectable } from '@nestjs/common';
import { findFence, findLeaseMs, isTentative, withdrawFence } from '@incus/db/repositories/cluster/nodes-leases.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { type Peers, PeersOf } from '../../core/member/peers.js';
import { StoreOf } from '../../core/store.port.js';

/** Does the read that renews a lease for a member that cannot do it: its system disk is stalled, or its deputy asks. */
@Injectable()
export class LeaseConfirmations {
  constructor(
    @StoreOf private readonly store: Store,
    @PeersOf private readonly peers: Peers,
  ) {}

  /** @returns The lease that the member has promised. Undefined: it has none, or is fenced. @throws Fault `unavailable` */
  async confirm(nodeId: number): Promise<number | undefined> {
    await this.store.caughtUp(0);
    // Only the leader: a member that reaches everyone else holds no floating address and cannot be managed, so healing has to go on.
    if (this.store.log.status().role === 'leader' && this.store.readNow((view) => isTentative(view, nodeId)))
      await this.store.transaction(async (tx) => withdrawFence(tx, nodeId));
    const leaseMs = this.store.readNow((view) => (findFence(view, nodeId) === undefined ? findLeaseMs(view, nodeId) : undefined));
    if (leaseMs !== undefined) this.peers.noteLeaseConfirmed(nodeId);
    return leaseMs;
  }
}
