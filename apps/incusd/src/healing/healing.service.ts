import { randomUUID } from 'node:crypto';
import { Inject, Injectable } from '@nestjs/common';
import { conflict, Fault } from '@incus/base/fault.js';
import { findInstanceById, listInstancesOfMember } from '@incus/db/repositories/instances/instances.repository.js';
import { recordOrigin } from '@incus/db/repositories/cluster/evacuation-origins.repository.js';
import {
  type FenceRecord,
  findFence,
  findLeaseMs,
  putFence,
  takeInstance,
} from '@incus/db/repositories/cluster/nodes-leases.repository.js';
import { findNode, findNodeById, type NodeRecord, setNodeState } from '@incus/db/repositories/cluster/nodes.repository.js';
import { listStoragePools } from '@incus/db/repositories/storage/storage-pools.repository.js';
import type { Store, View } from '@incus/db/store/store.js';
import { isSharedPool } from '@incus/drivers/storage/registry.js';
import { type InstancePlan, withStartProtection } from '@incus/scheduler/evacuation.js';
import { clock } from '../clock.js';
import { Loop } from '../loop.js';
import { type Peers, PeersOf } from '../member/peers.js';
import { rounds } from '../member/rounds.js';
import { MovableInstances } from '../evacuation/movable-instances.js';
import { PlanRunner } from '../evacuation/plan-runner.js';
import { lifecycleEvent } from '../events/event-hub.js';
import { rootPool } from '../instances/core/device-selectors.js';
import { requireMovePlacement } from '../instances/core/placement-rules.js';
import { Log } from '../log.js';
import type { Operation } from '../operations/operation.js';
import { OperationsService } from '../operations/operations.service.js';
import { StoreOf } from '../store.port.js';
import { fencedByMs, healingThresholdMs, suspicionMsOf } from './terms.js';
import { ServerConfigService } from '../server/server-config.service.js';
import { Failovers, healable } from './failovers.js';

const ROUND_MS = 500;
/** What found no place is tried again, in milliseconds. */
const RETRY_MS = 30_000;

/**
 * The leader's care for instances of members that are lost (`cluster.healing_threshold`): they run on other members, as far
 * as these see their volumes or have copies. The lost member is fenced first, and nothing is taken from it before its lease has run out by
 * anybody's clock; see `nodes-leases.repository.ts`. Times count from what this leader saw itself: a new one waits anew.
 */
@Injectable()
export class HealingService {
  /** Fences and when they were certainly there, by token; milliseconds of `performance.now`, as all times here. */
  private readonly fencedSince = new Map<string, number>();
  private readonly nextTry = new Map<number, number>();
  private readonly loop = new Loop(
    () => this.round(),
    (err) => this.log.warn({ err }, 'could not heal the cluster; retrying'),
  );

  constructor(
    @StoreOf private readonly store: Store,
    @PeersOf private readonly peers: Peers,
    @Inject(ServerConfigService) private readonly serverConfig: ServerConfigService,
    @Inject(MovableInstances) private readonly instances: MovableInstances,
    @Inject(PlanRunner) private readonly runner: PlanRunner,
    @Inject(OperationsService) private readonly operations: OperationsService,
    @Inject(Failovers) private readonly failovers: Failovers,
    @Log private readonly log: Log,
  ) {}

  start(): void {
    this.loop.every(rounds(this.store, ROUND_MS));
  }

  async stop(): Promise<void> {
    await this.loop.stop();
  }

  private async round(): Promise<void> {
    // Before anything is read: while a server joins it has no database.
    const isLeading = this.peers.others().length > 0 && this.store.log.status().role === 'leader';
    const thresholdMs = isLeading ? healingThresholdMs(this.serverConfig.values()) : undefined;
    if (thresholdMs === undefined) {
      for (const noted of [this.fencedSince, this.nextTry]) noted.clear();
      return;
    }
    for (const node of this.peers.others()) if (!this.peers.isReachable(node)) await this.careFor(node, thresholdMs);
  }

  private async careFor(node: NodeRecord, thresholdMs: number): Promise<void> {
    const now = performance.now();
    const silentMs = this.peers.silentWhileLeadingMs(node.identity?.member ?? '');
    const { leaseMs, fence } = this.store.readNow((view) => ({ leaseMs: findLeaseMs(view, node.id), fence: findFence(view, node.id) }));
    if (leaseMs === undefined || node.state === 'evacuated' || silentMs < suspicionMsOf(thresholdMs)) return;
    if (fence === undefined) return this.fence(node);
    const fencedMs = now - since(this.fencedSince, fence.token, now);
    if (fencedMs < fencedByMs(leaseMs) || silentMs < thresholdMs || now < (this.nextTry.get(node.id) ?? 0)) return;
    this.nextTry.set(node.id, now + RETRY_MS);
    await this.heal(node, fence);
  }

  private async fence(node: NodeRecord): Promise<void> {
    const token = randomUUID();
    const fencedAt = clock.timestamp();
    const isFenced = await this.store.transaction(async (tx) => {
      const isNeeded = findLeaseMs(tx, node.id) !== undefined && findFence(tx, node.id) === undefined;
      if (isNeeded && (sharedInstances(tx, node).size > 0 || healable(tx, node).length > 0))
        putFence(tx, { nodeId: node.id, token, fencedAt });
      return findFence(tx, node.id)?.token === token;
    });
    if (!isFenced) return;
    this.fencedSince.set(token, performance.now());
    this.log.warn(
      { member: node.name },
      'a member does not answer: its instances on shared pools or with copies will be started on other members',
    );
  }

  private async heal(node: NodeRecord, fence: FenceRecord): Promise<void> {
    const operation = this.operations.begin(undefined, {
      description: 'Healing cluster',
      project: '',
      run: (begun, signal) => this.moveAll(begun, node, fence, signal),
    });
    await operation.done;
  }

  private async moveAll(operation: Operation, node: NodeRecord, fence: FenceRecord, signal: AbortSignal): Promise<void> {
    const { instances, candidates } = await this.instances.of(node);
    const shared = this.store.readNow((view) => sharedInstances(view, node));
    // These have the fewest members to choose from, so the others are placed with regard to them.
    const { taken, isComplete } = await this.failovers.takeAll(node, fence);
    // Nothing of them runs any more, whatever was heard last.
    const lost = instances.filter(({ id }) => shared.has(id)).map((instance) => ({ ...instance, isRunning: false }));
    const { plans } = await this.instances.plan({ member: node.name, instances: lost, candidates, mode: 'auto', isResumed: true }, true);
    const stranded = plans.filter((plan) => plan.isStranded === true);
    for (const { instance, reason } of stranded)
      this.log.warn({ instance: instance.name, reason }, 'instance of a lost member not restarted elsewhere');
    for (const plan of plans) await this.take(node, fence, plan);
    // Also those that an earlier leader had taken and not started.
    const away = (await this.instances.from(node)).filter((instance) => instance.ranBefore && !instance.isRunning);
    // An instance that has failed over twice still has its first member as its origin.
    const others = instances.filter(({ id, ranBefore }) => ranBefore && taken.has(id) && !away.some((one) => one.id === id));
    const starts = [...away, ...others].map((instance) =>
      withStartProtection({ instance, steps: [{ kind: 'start' }], reason: 'ran on the lost member' }),
    );
    const watcher = { progress: (text: string) => operation.updateMetadata({ healing_progress: text }), finished: () => undefined };
    const failed = (await this.runner.run(undefined, starts, watcher, signal)).filter(({ result }) => result === 'failed');
    if (failed.length > 0) throw new Fault('internal', `Not started: ${failed.map(({ name, reason }) => `${name}: ${reason}`).join('; ')}`);
    if (stranded.length === 0 && isComplete) await this.finish(node, fence);
  }

  private async take(node: NodeRecord, fence: FenceRecord, { instance, steps }: InstancePlan): Promise<void> {
    const move = steps.find((step) => step.kind === 'move');
    if (move === undefined) return;
    await this.store.transaction(async (tx) => {
      const target = findNode(tx, move.to);
      if (target === undefined) throw conflict(`Cluster member ${JSON.stringify(move.to)} no longer exists`);
      const before = findInstanceById(tx, instance.id);
      if (before !== undefined) requireMovePlacement(tx, { before, after: before, isScheduled: true }, target.id);
      takeInstance(tx, fence, instance.id, target.id);
      recordOrigin(tx, instance.id, node.id);
    });
    this.log.info({ instance: instance.name, from: node.name, to: move.to }, 'took over an instance of a lost member');
  }

  /** As after an evacuation: what left returns when the member is restored, and nothing starts there by itself. */
  private async finish(node: NodeRecord, fence: FenceRecord): Promise<void> {
    await this.store.transaction(async (tx) => {
      if (findFence(tx, node.id)?.token !== fence.token) return;
      if (findNodeById(tx, node.id)?.state === 'created') setNodeState(tx, node.id, 'evacuated');
      tx.emit(lifecycleEvent(undefined, { action: 'cluster-member-healed', path: ['cluster', 'members', node.name], name: node.name }));
    });
  }
}

/** Keys of a member's instances whose volumes others see, too. */
function sharedInstances(view: View, node: NodeRecord): ReadonlySet<number> {
  const pools = new Set(
    listStoragePools(view, node.id)
      .filter(isSharedPool)
      .map((pool) => pool.name),
  );
  const instances = pools.size === 0 ? [] : listInstancesOfMember(view, node.id);
  return new Set(instances.filter((instance) => pools.has(rootPool(instance.expandedDevices))).map((instance) => instance.id));
}

/** When something was first seen: now, unless it was noted before. */
function since<K>(noted: Map<K, number>, key: K, now: number): number {
  const first = noted.get(key) ?? now;
  noted.set(key, first);
  return first;
}
