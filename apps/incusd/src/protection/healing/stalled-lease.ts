import { Injectable } from '@nestjs/common';
import { findFence } from '@incus/db/repositories/cluster/nodes-leases.repository.js';
import type { NodeRecord } from '@incus/db/repositories/cluster/nodes.repository.js';
import { globalConfigNow } from '@incus/db/repositories/server/server-config.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { MemberLease } from '@incus/drivers/instance/lease/member-lease.js';
import { isStalled } from '@incus/db/store/proposals.js';
import { nsOf } from '@incus/drivers/instance/lease/lease-file.js';
import { Settings } from '../../core/config/settings.js';
import { Log } from '../../core/log.js';
import { Loop } from '../../core/loop.js';
import { type Peers, PeersOf } from '../../core/member/peers.js';
import { rounds } from '../../core/member/rounds.js';
import { type ThisMember, ThisMemberOf } from '../../core/member/this-member.js';
import { StoreOf } from '../../core/store.port.js';
import { healingThresholdMs, leaseMsOf } from './terms.js';

const ROUND_MS = 1_000;
const ANSWER_MS = 2_000;

/**
 * Keeps the lease while this member's replica cannot follow the log: a different member does the read that `LeaseRenewer` would do. It
 * only extends a lease that is still held, so no instance can have been taken.
 */
@Injectable()
export class StalledLease {
  private readonly lease: MemberLease;
  /** The end of the log in the last round. */
  private seenIndex = 0;
  private readonly loop = new Loop(
    () => this.round(),
    (err) => this.log.warn({ err }, 'could not renew the lease through a different member'),
  );

  constructor(
    @StoreOf private readonly store: Store,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @PeersOf private readonly peers: Peers,
    @Settings { paths }: Settings,
    @Log private readonly log: Log,
  ) {
    this.lease = new MemberLease(paths.run, paths.sidecar);
  }

  start(): void {
    this.loop.every(rounds(this.store, ROUND_MS));
  }

  stop(): Promise<void> {
    return this.loop.stop();
  }

  private async round(): Promise<void> {
    const status = this.store.log.status();
    const { applied, last, leader, self } = status;
    const isBehind = applied < this.seenIndex || isStalled(status, self);
    this.seenIndex = last;
    if (!isBehind || leader === undefined || this.lease.current?.state !== 'held') return;
    // The leader learns from the call that the guests still run. The second member stands in for a leader that hangs.
    const isLeader = (node: NodeRecord): number => Number(node.identity?.member === leader);
    const able = this.peers.others().filter((node) => this.peers.isServing(node));
    if (able.length > 0) await this.extendThrough(able.sort((a, b) => isLeader(b) - isLeader(a)).slice(0, 2));
  }

  private async extendThrough(nodes: readonly NodeRecord[]): Promise<void> {
    const { id } = this.thisMember;
    // What is read may be as old as the question.
    const askedAtNs = process.hrtime.bigint();
    const { lease_ms: promisedMs } = await Promise.any(
      nodes.map((node) => this.peers.call(node, 'confirmLease', { node: id }, { timeoutMs: ANSWER_MS })),
    );
    if (promisedMs === null || this.lease.current?.state !== 'held') return;
    await this.lease.guard();
    const thresholdMs = healingThresholdMs(globalConfigNow(this.store));
    if (thresholdMs === undefined || this.store.readNow((view) => findFence(view, id)) !== undefined) return;
    // The promise may include the timeout of a watchdog.
    this.lease.prolong(askedAtNs + nsOf(Math.min(promisedMs, leaseMsOf(thresholdMs))));
  }
}
