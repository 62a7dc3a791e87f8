import { Inject, Injectable } from '@nestjs/common';
import { globalConfigNow } from '@incus/db/repositories/server/server-config.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { STORAGE_DRIVERS } from '@incus/drivers/storage/registry.js';
import { Log } from '../../core/log.js';
import { Loop } from '../../core/loop.js';
import { type Peers, PeersOf } from '../../core/member/peers.js';
import { rounds } from '../../core/member/rounds.js';
import { KnownPools } from '../../storage/pools/known-pools.js';
import { PoolMounts } from '../../storage/pools/pool-mounts.js';
import { StoreOf } from '../../core/store.port.js';
import { PoolEvacuation } from './pool-evacuation.js';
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
    @Inject(KnownPools) private readonly known: KnownPools,
    @Inject(PoolMounts) private readonly mounts: PoolMounts,
    @Inject(PoolEvacuation) private readonly evacuation: PoolEvacuation,
    @Log private readonly log: Log,
  ) {}

  start(): void {
    this.loop.every(rounds(this.store, ROUND_MS));
  }

  async stop(): Promise<void> {
    this.stopped.abort();
    await this.loop.stop();
  }

  /** Whether this member could take over an instance in the pool. */
  async answers(pool: string): Promise<boolean> {
    for (let tried = 0; tried < PROBES_MAX && this.silentMs(pool) < KNOWN_SILENT_MS && this.mounts.isUsable(pool); tried++) {
      const answer = await this.mounts.answerOf(pool);
      if (answer !== 'silence') return answer === 'yes';
    }
    return false;
  }

  /** An error, such as a missing keyring, says nothing about the disks of running instances. Health reports it. */
  private async isSilent(pool: string): Promise<boolean> {
    return (await this.mounts.answerOf(pool)) === 'silence';
  }

  private silentMs(pool: string): number {
    const now = performance.now();
    return now - (this.silentSince.get(pool) ?? now);
  }

  private async round(): Promise<void> {
    const thresholdMs = this.peers.others().length > 0 ? healingThresholdMs(globalConfigNow(this.store)) : undefined;
    if (thresholdMs === undefined) return this.silentSince.clear();
    for (const { name, driver, config } of this.known.byName().values()) {
      if (STORAGE_DRIVERS.get(driver)?.capabilities(config).fences !== true) continue;
      const askedAtMs = performance.now();
      const isNeeded = this.silentSince.has(name) || this.evacuation.runningIn(name).size > 0;
      if (!isNeeded || !(await this.isSilent(name))) this.silentSince.delete(name);
      else if (!this.silentSince.has(name)) this.silentSince.set(name, askedAtMs);
      else if (this.silentMs(name) >= thresholdMs) await this.giveAway(name);
    }
    if (this.silentSince.size === 0) this.evacuation.forget();
  }

  private async giveAway(pool: string): Promise<void> {
    const ids = this.evacuation.runningIn(pool);
    if (ids.size === 0) return;
    const answers = await this.peers.callAll('poolAnswers', { pool }, { skipsWitnesses: true });
    const able = new Set(answers.flatMap(({ node, value }) => (value === true ? [node.name] : [])));
    // The storage may have come back for all members in the meantime.
    if (able.size === 0 || !(await this.isSilent(pool))) return;
    await this.evacuation.giveAway(ids, able, this.stopped.signal);
  }
}
