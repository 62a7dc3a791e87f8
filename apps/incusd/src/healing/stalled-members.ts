import { Inject, Injectable } from '@nestjs/common';
import { isExempt } from '@incus/db/repositories/cluster/lease-exemptions.repository.js';
import { findFence, findLeaseMs } from '@incus/db/repositories/cluster/nodes-leases.repository.js';
import type { NodeRecord } from '@incus/db/repositories/cluster/nodes.repository.js';
import { findInstanceById } from '@incus/db/repositories/instances/instances.repository.js';
import type { Store, View } from '@incus/db/store/store.js';
import { StoreOf } from '../store.port.js';
import { FailoverPlans } from './failover-plans.js';
import { leaseMsOf } from './terms.js';

const REPLAN_MS = 5_000;

/** Confirms the leases of members whose system disk is stalled, and decides on the leader when to fence one (decision 91). */
@Injectable()
export class StalledMembers {
  /** By node ID, in milliseconds of `performance.now`. */
  private readonly confirmedAtMs = new Map<number, number>();
  private readonly plannedAtMs = new Map<number, number>();

  constructor(
    @StoreOf private readonly store: Store,
    @Inject(FailoverPlans) private readonly plans: FailoverPlans,
  ) {}

  /** @returns The lease that the member has promised. Undefined: it has none, or is fenced. @throws Fault `unavailable` */
  async confirmLease(nodeId: number): Promise<number | undefined> {
    await this.store.caughtUp(0);
    const leaseMs = this.store.readNow((view) => (findFence(view, nodeId) === undefined ? findLeaseMs(view, nodeId) : undefined));
    if (leaseMs !== undefined) this.confirmedAtMs.set(nodeId, performance.now());
    return leaseMs;
  }

  /** A fence ends the member's guests, so it is set only if they end anyway, or if all of them start elsewhere. */
  async shouldFence(node: NodeRecord, stalledMs: number, thresholdMs: number): Promise<boolean> {
    const nowMs = performance.now();
    const unconfirmedMs = Math.min(stalledMs, nowMs - (this.confirmedAtMs.get(node.id) ?? -Infinity));
    // Its daemon hangs, and the lease is about to end.
    if (unconfirmedMs >= leaseMsOf(thresholdMs) / 2) return true;
    if (stalledMs < thresholdMs || nowMs - (this.plannedAtMs.get(node.id) ?? -Infinity) < REPLAN_MS) return false;
    this.plannedAtMs.set(node.id, nowMs);
    const plans = [...(await this.plans.of(node))];
    const ended = this.store.readNow((view) => plans.filter(([id]) => runsUnderLease(view, id, node.id)));
    return ended.length > 0 && ended.every(([, { status, reason }]) => status === 'automatic' && reason === '');
  }
}

const runsUnderLease = (view: View, id: number, nodeId: number): boolean =>
  findInstanceById(view, id)?.config['volatile.last_state.power'] === 'RUNNING' && !isExempt(view, id, nodeId);
