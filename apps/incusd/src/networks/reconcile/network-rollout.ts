import { Inject, Injectable } from '@nestjs/common';
import { Fault, faultFrom } from '@incus/base/fault.js';
import type { Store } from '@incus/db/store/store.js';
import type { Caller } from '../../core/access/caller.js';
import { PeerReconcilers, savedButNotApplied } from '../../core/member/peer-reconcilers.js';
import { StoreOf } from '../../core/store.port.js';
import { NetworksReconciler } from './networks.reconciler.js';

/** Commits changes of the parts of a network, such as forwards, and waits until they are in effect on all online members. */
@Injectable()
export class NetworkRollout {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(NetworksReconciler) private readonly reconciler: NetworksReconciler,
    @Inject(PeerReconcilers) private readonly peers: PeerReconcilers,
  ) {}

  /**
   * @param attempted Begins the error message, such as `Failed creating forward`.
   * @param undo Deletes an object that `commit` created, when a member cannot apply it. Without it the change stays saved.
   * @throws Fault
   */
  async change<T>(caller: Caller, attempted: string, commit: () => Promise<T>, undo?: (created: T) => Promise<void>): Promise<T> {
    const baseRevision = this.store.revision;
    const result = await commit().catch((error: unknown) => {
      throw faultFrom(attempted, error);
    });
    const errors = await this.apply(caller, baseRevision);
    if (errors.length === 0) return result;
    if (undo === undefined) throw savedButNotApplied(errors);
    await undo(result);
    await this.apply(undefined, baseRevision);
    throw new Fault('internal', `${attempted}: ${errors.join('; ')}`);
  }

  private apply(caller: Caller | undefined, baseRevision: number): Promise<readonly string[]> {
    return this.peers.failuresOf(caller, { kind: 'network', baseRevision, here: this.reconciler.reconcile() });
  }
}
