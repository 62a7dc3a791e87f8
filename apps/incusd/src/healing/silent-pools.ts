import { Inject, Injectable } from '@nestjs/common';
import { conflict } from '@incus/base/fault.js';
import { findInstanceById, listInstancesOfMember } from '@incus/db/repositories/instances/instances.repository.js';
import { giveInstance } from '@incus/db/repositories/cluster/nodes-leases.repository.js';
import { getNode } from '@incus/db/repositories/cluster/nodes.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { STORAGE_DRIVERS } from '@incus/drivers/storage/registry.js';
import { type InstancePlan, withStartProtection } from '@incus/scheduler/evacuation.js';
import { MovableInstances } from '../evacuation/movable-instances.js';
import { PlanRunner } from '../evacuation/plan-runner.js';
import { rootPool } from '../instances/core/device-selectors.js';
import { InstanceRuntime } from '../instances/core/instance-runtime.js';
import { requireMovePlacement } from '../instances/core/placement-rules.js';
import { Log } from '../log.js';
import { Loop } from '../loop.js';
import { type Peers, PeersOf } from '../member/peers.js';
import { rounds } from '../member/rounds.js';
import { type ThisMember, ThisMemberOf } from '../member/this-member.js';
import { ServerConfigService } from '../server/server-config.service.js';
import { KnownPools } from '../storage/pools/known-pools.js';
import { PoolMounts } from '../storage/pools/pool-mounts.js';
import { StoreOf } from '../store.port.js';
import { healingThresholdMs } from './terms.js';

const ROUND_MS = 3_000;
/** A pool that has missed two probes is reported as silent without a further one. */
const KNOWN_SILENT_MS = 2 * ROUND_MS;
/** A member that reports silence is fenced, and loses its unwritten data. One slow probe on a busy host must not cause that. */
const PROBES_MAX = 3;

/**
 * Healing for a member that its cluster hears, and its storage does not. After `cluster.healing_threshold` it gives its running
 * instances to the members that still reach the pool, and they fence it. When no member reaches the pool, everything waits in place.
 */
@Injectable()
export class SilentPools {
  /** By pool, in milliseconds of `performance.now`. */
  private readonly silentSince = new Map<string, number>();
  private readonly stopped = new AbortController();
  private readonly loop = new Loop(
    () => this.round(),
    (err) => this.log.warn({ err }, 'could not move instances away from a silent pool; retrying'),
  );

  constructor(
    @StoreOf private readonly store: Store,
    @PeersOf private readonly peers: Peers,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @Inject(ServerConfigService) private readonly serverConfig: ServerConfigService,
    @Inject(KnownPools) private readonly known: KnownPools,
    @Inject(PoolMounts) private readonly mounts: PoolMounts,
    @Inject(InstanceRuntime) private readonly runtime: InstanceRuntime,
    @Inject(MovableInstances) private readonly instances: MovableInstances,
    @Inject(PlanRunner) private readonly runner: PlanRunner,
    @Log private readonly log: Log,
  ) {}

  start(): void {
    this.loop.every(rounds(this.store, ROUND_MS));
  }

  async stop(): Promise<void> {
    this.stopped.abort();
    await this.loop.stop();
  }

  async answers(pool: string): Promise<boolean> {
    for (let tried = 0; tried < PROBES_MAX && this.silentMs(pool) < KNOWN_SILENT_MS; tried++) if (await this.probe(pool)) return true;
    return false;
  }

  private async probe(pool: string): Promise<boolean> {
    if (!this.mounts.isUsable(pool)) return false;
    const { driver, spec } = this.mounts.usable(pool);
    return (await driver.pools.answers?.(spec)) ?? true;
  }

  private silentMs(pool: string): number {
    const now = performance.now();
    return now - (this.silentSince.get(pool) ?? now);
  }

  private async round(): Promise<void> {
    const thresholdMs = this.peers.others().length > 0 ? healingThresholdMs(this.serverConfig.values()) : undefined;
    if (thresholdMs === undefined) return this.silentSince.clear();
    for (const { name, driver, config } of this.known.byName().values()) {
      if (STORAGE_DRIVERS.get(driver)?.capabilities(config).fences !== true) continue;
      const askedAtMs = performance.now();
      const isNeeded = this.silentSince.has(name) || this.runningIn(name).size > 0;
      if (!isNeeded || (await this.probe(name))) this.silentSince.delete(name);
      else if (!this.silentSince.has(name)) this.silentSince.set(name, askedAtMs);
      else if (this.silentMs(name) >= thresholdMs) await this.giveAway(name);
    }
  }

  private runningIn(pool: string): ReadonlySet<number> {
    const own = this.store.readNow((view) => listInstancesOfMember(view, this.thisMember.id));
    return new Set(
      own.flatMap(({ id, expandedDevices }) => (this.runtime.isRunning(id) && rootPool(expandedDevices) === pool ? [id] : [])),
    );
  }

  private async giveAway(pool: string): Promise<void> {
    const [ids, self] = [this.runningIn(pool), this.peers.find(this.thisMember.id)];
    if (ids.size === 0 || self === undefined) return;
    const answers = await this.peers.callAll('poolAnswers', { pool }, { skipsWitnesses: true });
    const able = new Set(answers.flatMap(({ node, value }) => (value === true ? [node.name] : [])));
    // The storage may have come back for all members in the meantime.
    if (able.size === 0 || (await this.probe(pool))) return;
    const { instances, candidates } = await this.instances.of(self);
    const stuck = instances.filter(({ id }) => ids.has(id)).map((one) => ({ ...one, isRunning: false, canMoveLive: false }));
    const input = { member: self.name, instances: stuck, candidates: candidates.filter(({ name }) => able.has(name)) };
    const { plans } = await this.instances.plan({ ...input, mode: 'auto', isResumed: true }, true);
    const starts: InstancePlan[] = [];
    for (const plan of plans) starts.push(...(await this.give(plan)));
    const watcher = { progress: () => undefined, finished: () => undefined };
    for (const { name, result, reason } of await this.runner.run(undefined, starts, watcher, this.stopped.signal))
      if (result === 'failed') this.log.error({ instance: name, reason }, 'could not start an instance that left a silent pool');
  }

  /** @returns its start on the new member */
  private async give({ instance, steps }: InstancePlan): Promise<InstancePlan[]> {
    const move = steps.find((step) => step.kind === 'move');
    if (move === undefined) return [];
    await this.store.transaction(async (tx) => {
      const [before, target] = [findInstanceById(tx, instance.id), getNode(tx, move.to)];
      if (before === undefined) throw conflict('The instance no longer exists');
      requireMovePlacement(tx, { before, after: before, isScheduled: true }, target.id);
      giveInstance(tx, this.thisMember.id, instance.id, target.id);
    });
    this.log.warn({ instance: instance.name, to: move.to }, 'gave away an instance whose storage does not answer this member');
    return [withStartProtection({ instance: { ...instance, location: move.to }, steps: [{ kind: 'start' }], reason: 'lost its storage' })];
  }
}
