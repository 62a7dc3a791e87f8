import { Inject, Injectable } from '@nestjs/common';
import type { NetworkRecord } from '@incus/db/repositories/networks/networks.repository.js';
import type { Store } from '@incus/db/store/store.js';
import type { Caller } from '../../core/access/caller.js';
import { PeerReconcilers, type Rollout } from '../../core/member/peer-reconcilers.js';
import { StoreOf } from '../../core/store.port.js';
import { NetworksReconciler } from '../reconcile/networks.reconciler.js';
import { NetworkAvailability } from '../state/network-availability.js';
import { NetworkLock } from '../state/network-lock.js';

/** Runs a change of an existing network. The work applies it to this host, commits it, and returns the network. */
@Injectable()
export class NetworkChanges {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(NetworkLock) private readonly lock: NetworkLock,
    @Inject(NetworkAvailability) private readonly availability: NetworkAvailability,
    @Inject(NetworksReconciler) private readonly reconciler: NetworksReconciler,
    @Inject(PeerReconcilers) private readonly peers: PeerReconcilers,
  ) {}

  /** Runs the work while no other change does. Its success clears the network's `Unavailable` status. */
  onThisMember(work: () => Promise<NetworkRecord>): Promise<NetworkRecord> {
    return this.lock.take(async () => {
      const network = await work();
      this.availability.setAvailable(network.id);
      return network;
    });
  }

  /** As {@link onThisMember}, then waits until all online members have applied it. @throws Fault `internal` if one could not */
  async onAllMembers(caller: Caller, work: () => Promise<NetworkRecord>, options: Pick<Rollout, 'isRemoval'> = {}): Promise<void> {
    const baseRevision = this.store.revision;
    await this.onThisMember(work);
    // This member has applied the network itself, but not yet the networks that use it as uplink or peer.
    await this.peers.confirm(caller, { kind: 'network', here: this.reconciler.reconcile(), baseRevision, ...options });
  }
}
