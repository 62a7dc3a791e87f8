import { Injectable } from '@nestjs/common';
import { findAwaitedUntil, setAwaited } from '@incus/db/repositories/cluster/nodes-awaited.repository.js';
import { isDeclaredOff } from '@incus/db/repositories/cluster/nodes-declared-off.repository.js';
import { type NodeRecord, nodesNow } from '@incus/db/repositories/cluster/nodes.repository.js';
import { globalConfigNow } from '@incus/db/repositories/server/server-config.repository.js';
import { hasMajority } from '@incus/db/store/proposals.js';
import type { Store } from '@incus/db/store/store.js';
import { clock } from '../../core/clock.js';
import { Log } from '../../core/log.js';
import { Loop } from '../../core/loop.js';
import { type Peers, PeersOf } from '../../core/member/peers.js';
import { rounds } from '../../core/member/rounds.js';
import { StoreOf } from '../../core/store.port.js';
import { hasHealable } from './healable-groups.js';
import { SlicedRead } from '../../core/sliced-read.js';
import { findRenewalLimitMs, setRenewalLimit, shortestMaxAgeMs } from '@incus/db/repositories/cluster/nodes-renewals.repository.js';
import { remembered } from '@incus/db/store/remembered.js';

const ROUND_MS = 250;
/** No host reboots faster, and a busy member is rarely silent for longer. An election does not count: it has a majority. */
const OUTAGE_MS = 5_000;
/** The recorded time is corrected if it is off by more, as after a second outage or a change of the key. */
const SHOWN_ERROR_MS = 5_000;
/** Up to this much of a power cut counts towards `replication.max_age`. The leader writes twice in that time. */
const AHEAD_MS = { min: 10_000, max: 90_000 };

const shortestMaxAgeNow = remembered(shortestMaxAgeMs);

/**
 * Finds the members that have not served since the cluster regained its quorum. They probably lost power with the others and are
 * still booting, so healing starts no older copy of their instances for `cluster.cold_start_wait` (decision 94).
 */
@Injectable()
export class ColdStart {
  /** By node ID: that it has served, or since when it is missed, by `performance.now`. Every member keeps this, because any may lead next. */
  private readonly members = new Map<number, 'served' | number>();
  private noMajoritySinceMs: number | undefined;
  private readonly loop = new Loop(
    () => this.observe(),
    (err) => this.log.error({ err }, 'could not check which members have returned'),
  );

  constructor(
    @StoreOf private readonly store: Store,
    @PeersOf private readonly peers: Peers,
    @Log private readonly log: Log,
  ) {}

  start(): void {
    this.observe();
    this.loop.every(rounds(this.store, ROUND_MS));
  }

  stop(): Promise<void> {
    return this.loop.stop();
  }

  /** The leader calls this before it heals. @throws Fault `unavailable` */
  async recordAwaited(): Promise<void> {
    this.observe();
    await this.recordRenewalLimits();
    for (const node of nodesNow(this.store)) {
      const endMs = await this.endOfWaitMs(node);
      const recorded = this.recordedEnd(node);
      const isRight = endMs === undefined ? recorded === undefined : Math.abs(Date.parse(recorded ?? '') - endMs) < SHOWN_ERROR_MS;
      if (isRight) continue;
      const endsAt = endMs === undefined ? undefined : new Date(endMs).toISOString().replace(/\.\d+/, '');
      await this.store.transaction(async (tx) => setAwaited(tx, node.id, endsAt));
      if (endsAt === undefined) this.log.info({ member: node.name }, 'no longer waiting for a member after a cold start');
    }
  }

  /** The limit of a member stands still only while it is missed after a cold start. */
  private async recordRenewalLimits(): Promise<void> {
    const maxAgeMs = shortestMaxAgeNow(this.store);
    const aheadMs = Math.min(Math.max(maxAgeMs / 10, AHEAD_MS.min), AHEAD_MS.max);
    const limitMs = maxAgeMs === Infinity ? undefined : clock.nowMs() + aheadMs;
    const due = nodesNow(this.store).filter((node) => {
      const recordedMs = this.store.readNow((view) => findRenewalLimitMs(view, node.id));
      if (limitMs === undefined) return recordedMs !== undefined;
      const isMissed = typeof this.members.get(node.id) === 'number' && !this.peers.isHostUp(node);
      return !isMissed && Math.abs(limitMs - (recordedMs ?? 0)) > aheadMs / 2;
    });
    if (due.length > 0) await this.store.transaction(async (tx) => due.forEach(({ id }) => setRenewalLimit(tx, id, limitMs)));
  }

  private observe(): void {
    const others = this.peers.others();
    if (others.length === 0) return this.members.clear();
    const nowMs = performance.now();
    this.noMajoritySinceMs = hasMajority(this.store.log.status()) ? undefined : (this.noMajoritySinceMs ?? nowMs);
    if (nowMs - (this.noMajoritySinceMs ?? nowMs) >= OUTAGE_MS) return this.members.clear();
    for (const node of others) {
      const known = this.members.get(node.id);
      const runsWithoutDaemon = this.peers.isHostUp(node) && !this.peers.isUp(node);
      // A member that starts is heard a moment before its note says so.
      const isServing = this.peers.isServing(node) && this.peers.presenceOf(node) !== undefined;
      if (isServing || runsWithoutDaemon) this.members.set(node.id, 'served');
      // The leader may have seen an outage that this member has not.
      else if (known === undefined || (known === 'served' && this.recordedEnd(node) !== undefined)) this.members.set(node.id, nowMs);
    }
  }

  /** @returns The time of day at which the wait ends. Undefined: nothing waits for the member. */
  private async endOfWaitMs(node: NodeRecord): Promise<number | undefined> {
    const known = this.members.get(node.id);
    if (typeof known !== 'number') return undefined;
    const leftMs = known + globalConfigNow(this.store).int('cluster.cold_start_wait') * 1000 - performance.now();
    if (leftMs <= 0) return undefined;
    const endMs = clock.nowMs() + leftMs;
    if (this.store.readNow((view) => isDeclaredOff(view, node.id))) return undefined;
    return (await hasHealable(new SlicedRead(this.store), node.id)) ? endMs : undefined;
  }

  private recordedEnd({ id }: NodeRecord): string | undefined {
    return this.store.readNow((view) => findAwaitedUntil(view, id));
  }
}
