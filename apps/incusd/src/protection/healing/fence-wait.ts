import { randomUUID } from 'node:crypto';
import { Injectable } from '@nestjs/common';
import { conflict } from '@incus/base/fault.js';
import { quote } from '@incus/api/values/go-text.js';
import { type FenceRecord, finalizeFence, findFence, putFence } from '@incus/db/repositories/cluster/nodes-leases.repository.js';
import type { NodeRecord } from '@incus/db/repositories/cluster/nodes.repository.js';
import type { Store, View } from '@incus/db/store/store.js';
import { clock } from '../../core/clock.js';
import { StoreOf } from '../../core/store.port.js';
import { fencedByMs } from './terms.js';
import { leaseToAwaitMs, markOffAdvice } from './absent-owner.js';

/** @throws Fault `conflict` for a member that has promised nothing */
export function requireLeaseMs(view: View, { id, name }: NodeRecord): number {
  const leaseMs = leaseToAwaitMs(view, id);
  if (leaseMs !== undefined) return leaseMs;
  throw conflict(
    `Cluster member ${quote(name)} does not answer and may still run the instance: it has no lease, because cluster.healing_threshold was not set or the quorum was about to end. ${markOffAdvice(name)}. If it is gone for good, run "incus cluster remove --force ${name}", which keeps its replicated instances`,
  );
}

/** Fences a member on request. As in healing, the wait counts from when this member saw the fence committed. */
@Injectable()
export class FenceWait {
  constructor(@StoreOf private readonly store: Store) {}

  /** Resolves when the member runs no leased instance any more. @throws Fault `conflict` when it lifts the fence */
  async run(node: NodeRecord, signal: AbortSignal, onWait: (ms: number) => void): Promise<FenceRecord> {
    const fresh = { nodeId: node.id, token: randomUUID(), fencedAt: clock.timestamp() };
    const { fence, leaseMs } = await this.store.transaction(async (tx) => {
      const [promisedMs, found] = [requireLeaseMs(tx, node), findFence(tx, node.id)];
      if (found === undefined) putFence(tx, fresh);
      else finalizeFence(tx, node.id);
      return { fence: found ?? fresh, leaseMs: promisedMs };
    });
    const lifted = new AbortController();
    const unwatch = this.store.watch(
      () => void (this.store.readNow((view) => findFence(view, node.id))?.token !== fence.token && lifted.abort()),
    );
    onWait(fencedByMs(leaseMs));
    try {
      await clock.sleep(fencedByMs(leaseMs), AbortSignal.any([signal, lifted.signal]));
      return fence;
    } catch (error) {
      throw lifted.signal.aborted
        ? conflict(`Cluster member ${quote(node.name)} is back. Try again to move the instance without a loss`)
        : error;
    } finally {
      unwatch();
    }
  }
}
