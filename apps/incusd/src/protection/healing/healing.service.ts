import { randomUUID } from 'node:crypto';
import { Inject, Injectable } from '@nestjs/common';
import {
  type FenceRecord,
  findFence,
  findLeaseMs,
  putFence,
  putTentativeFence,
} from '@incus/db/repositories/cluster/nodes-leases.repository.js';
import type { NodeRecord } from '@incus/db/repositories/cluster/nodes.repository.js';
import { globalConfigNow } from '@incus/db/repositories/server/server-config.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { isDeclaredOff } from '@incus/db/repositories/cluster/nodes-declared-off.repository.js';
import { clock } from '../../core/clock.js';
import { Loop } from '../../core/loop.js';
import { type Peers, PeersOf } from '../../core/member/peers.js';
import { rounds } from '../../core/member/rounds.js';
import { Log } from '../../core/log.js';
import { StoreOf } from '../../core/store.port.js';
import { MemberHealing } from './member-healing.js';
import { readSharedInstances } from './shared-roots.js';
import { fencedByMs, healingThresholdMs, suspicionMsOf } from './terms.js';
import { hasHealable } from './healable-groups.js';
import { SlicedRead } from '../../core/sliced-read.js';
import { StalledMembers } from './stalled-members.js';
import { ColdStart } from './cold-start.js';
import { leaseToAwaitMs } from './absent-owner.js';

const ROUND_MS = 500;
/** The next pass begins when the former one has done nothing for so long, in milliseconds. */
const RETRY_MS = 30_000;
/** A search that finds no instance to take is followed by a pause so many times as long. */
const SEARCH_PAUSE = 10;

/**
 * The leader's care for instances of members that are lost (`cluster.healing_threshold`): they run on other members, as far
 * as these see their volumes or have copies. The lost member is fenced first, and nothing is taken from it before its lease has run out by
 * anybody's clock; see `nodes-leases.repository.ts`. Times count from what this leader saw itself: a new one waits anew.
 */
@Injectable()
export class HealingService {
  /** Fences and when they were certainly there, by token; milliseconds of `performance.now`, as all times here. */
  private readonly fencedSince = new Map<string, number>();
  private readonly nextTry = new Map<string, number>();
  /** By node ID. */
  private readonly nextSearch = new Map<number, number>();
  private unwatch: (() => void) | undefined;
  private readonly loop = new Loop(
    () => this.round(),
    (err) => this.log.warn({ err }, 'could not heal the cluster; retrying'),
  );

  constructor(
    @StoreOf private readonly store: Store,
    @PeersOf private readonly peers: Peers,
    @Inject(MemberHealing) private readonly healing: MemberHealing,
    @Inject(StalledMembers) private readonly stalled: StalledMembers,
    @Inject(ColdStart) private readonly coldStart: ColdStart,
    @Log private readonly log: Log,
  ) {}

  start(): void {
    this.loop.every(rounds(this.store, ROUND_MS));
    this.unwatch = this.store.watch(({ changes }) => {
      for (const { table, before, after } of changes)
        if (table === 'nodes_awaited' || table === 'nodes_declared_off') this.retryNow(Number((after ?? before)?.['node_id']));
      for (const { table, before, after } of changes)
        if (table === 'nodes_fences' && after === undefined) this.welcome(Number(before?.['node_id']));
    });
  }

  async stop(): Promise<void> {
    this.unwatch?.();
    await this.loop.stop();
  }

  private retryNow(nodeId: number): void {
    this.nextTry.delete(this.store.readNow((view) => findFence(view, nodeId))?.token ?? '');
  }

  /** The member's fence was lifted or withdrawn. */
  private welcome(nodeId: number): void {
    const node = this.peers.find(nodeId);
    if (node?.state !== 'created' || this.store.log.status().role !== 'leader') return;
    this.healing
      .startTaken(node)
      .catch((err: unknown) => this.log.warn({ err, member: node.name }, 'could not start what healing has taken'));
  }

  private async round(): Promise<void> {
    // Before anything is read: while a server joins it has no database.
    const isLeading = this.peers.others().length > 0 && this.store.log.status().role === 'leader';
    const thresholdMs = isLeading ? healingThresholdMs(globalConfigNow(this.store)) : undefined;
    if (thresholdMs === undefined) {
      for (const times of [this.fencedSince, this.nextTry]) times.clear();
      return;
    }
    await this.coldStart.recordAwaited();
    for (const node of this.peers.others()) if (!this.peers.isReachable(node)) await this.careFor(node, thresholdMs);
  }

  private async careFor(node: NodeRecord, thresholdMs: number): Promise<void> {
    const now = performance.now();
    const member = node.identity?.member ?? '';
    const isStalled = this.peers.isStalled(node);
    const silentMs = isStalled ? this.peers.stalledWhileLeadingMs(member) : this.peers.silentWhileLeadingMs(member);
    const { leaseMs, fence } = this.store.readNow((view) => ({ leaseMs: leaseToAwaitMs(view, node.id), fence: findFence(view, node.id) }));
    const isOff = silentMs > 0 && this.store.readNow((view) => isDeclaredOff(view, node.id));
    if (leaseMs === undefined || node.state === 'evacuated' || (!isOff && silentMs < suspicionMsOf(thresholdMs))) return;
    if (fence === undefined) {
      if (!isStalled && !this.peers.isHostUp(node)) await this.fence(node, putTentativeFence);
      // A stalled member keeps asking for its lease, which would withdraw a tentative fence.
      if (isStalled && (await this.stalled.shouldFence(node, silentMs, thresholdMs))) await this.fence(node, putFence);
      return;
    }
    const fencedMs = now - since(this.fencedSince, fence.token, now);
    if (fencedMs < fencedByMs(leaseMs) || (!isOff && silentMs < thresholdMs) || now < (this.nextTry.get(fence.token) ?? 0)) return;
    if (!this.healing.isTaking(node)) this.beginPass(node, fence);
  }

  /** In the background: a start that hangs must hold up neither a different member nor the next pass. */
  private beginPass(node: NodeRecord, fence: FenceRecord): void {
    const postpone = (): void => {
      const dueMs = this.nextTry.get(fence.token);
      if (dueMs !== undefined) this.nextTry.set(fence.token, Math.max(dueMs, performance.now() + RETRY_MS));
    };
    this.nextTry.set(fence.token, performance.now() + RETRY_MS);
    this.healing.heal(node, fence, postpone).then(
      (isComplete) => void (isComplete && this.nextTry.set(fence.token, Infinity)),
      (err: unknown) => this.log.warn({ err, member: node.name }, 'could not heal the cluster; retrying'),
    );
  }

  /** A fence only forbids, so the reason for it need not be read in its transaction. */
  private async fence(node: NodeRecord, put: typeof putFence): Promise<void> {
    if (!(await this.hasInstancesToTake(node))) return;
    const token = randomUUID();
    const fencedAt = clock.timestamp();
    const isFenced = await this.store.transaction(async (tx) => {
      if (findLeaseMs(tx, node.id) !== undefined && findFence(tx, node.id) === undefined) put(tx, { nodeId: node.id, token, fencedAt });
      return findFence(tx, node.id)?.token === token;
    });
    if (!isFenced) return;
    this.fencedSince.set(token, performance.now());
    this.log.warn(
      { member: node.name },
      'a member does not answer: its instances on shared pools or with replicas will be started on other members',
    );
  }

  private async hasInstancesToTake({ id }: NodeRecord): Promise<boolean> {
    const beganMs = performance.now();
    if (beganMs < (this.nextSearch.get(id) ?? 0)) return false;
    const read = new SlicedRead(this.store);
    if ((await hasHealable(read, id)) || (await readSharedInstances(read, id)).length > 0) return true;
    this.nextSearch.set(id, performance.now() + Math.min((performance.now() - beganMs) * SEARCH_PAUSE, RETRY_MS));
    return false;
  }
}

/** When something was first seen: now, unless it was seen before. */
function since<K>(times: Map<K, number>, key: K, now: number): number {
  const first = times.get(key) ?? now;
  times.set(key, first);
  return first;
}
