import { Inject, Injectable } from '@nestjs/common';
import { isExempt } from '@incus/db/repositories/cluster/lease-exemptions.repository.js';
import type { NodeRecord } from '@incus/db/repositories/cluster/nodes.repository.js';
import { findInstanceById } from '@incus/db/repositories/instances/instances.repository.js';
import type { Store, View } from '@incus/db/store/store.js';
import { StoreOf } from '../../core/store.port.js';
import { type Peers, PeersOf } from '../../core/member/peers.js';
import { FailoverPlans } from './failover-plans.js';
import { leaseMsOf } from './terms.js';
import { SlicedRead } from '../../core/sliced-read.js';

const REPLAN_MS = 5_000;

/** Decides on the leader when to fence a member whose system disk is stalled (decision 91). */
@Injectable()
export class StalledMembers {
  /** By node ID, in milliseconds of `performance.now`. */
  private readonly plannedAtMs = new Map<number, number>();

  constructor(
    @StoreOf private readonly store: Store,
    @PeersOf private readonly peers: Peers,
    @Inject(FailoverPlans) private readonly plans: FailoverPlans,
  ) {}

  /** A fence ends the member's guests, so it is set only if they end anyway, or if all of them start elsewhere. */
  async shouldFence(node: NodeRecord, stalledMs: number, thresholdMs: number): Promise<boolean> {
    const nowMs = performance.now();
    const unconfirmedMs = Math.min(stalledMs, this.peers.sinceLeaseConfirmedMs(node.id));
    // Its daemon and its deputy hang, and the lease is about to end.
    if (unconfirmedMs >= leaseMsOf(thresholdMs) / 2) return true;
    if (stalledMs < thresholdMs || nowMs - (this.plannedAtMs.get(node.id) ?? -Infinity) < REPLAN_MS) return false;
    this.plannedAtMs.set(node.id, nowMs);
    const plans = await this.plans.of(node, 'healing');
    const ended = await new SlicedRead(this.store).collect(plans, (view, slice) =>
      slice.filter(({ instance }) => runsUnderLease(view, instance.id, node.id)),
    );
    return ended.length > 0 && ended.every(({ outlook }) => outlook.status === 'automatic' && outlook.reason === '');
  }
}

const runsUnderLease = (view: View, id: number, nodeId: number): boolean =>
  findInstanceById(view, id)?.config['volatile.last_state.power'] === 'RUNNING' && !isExempt(view, id, nodeId);
