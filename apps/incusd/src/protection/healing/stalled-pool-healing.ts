import { Inject, Injectable } from '@nestjs/common';
import { messageOf } from '@incus/base/fault.js';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import { idsWithCopies } from '@incus/db/repositories/replication/replicas.repository.js';
import { globalConfigNow } from '@incus/db/repositories/server/server-config.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { STALLED_MS } from '@incus/drivers/host/lanes/lane.js';
import { lanes } from '@incus/drivers/host/lanes/lanes.js';
import { Log } from '../../core/log.js';
import { Loop } from '../../core/loop.js';
import type { StalledDisk } from '../../core/member/presence.js';
import { rounds } from '../../core/member/rounds.js';
import { type ThisMember, ThisMemberOf } from '../../core/member/this-member.js';
import { SlicedRead } from '../../core/sliced-read.js';
import { StoreOf } from '../../core/store.port.js';
import { isMeantToRun } from '../../instances/core/meant-to-run.js';
import { idsOf } from '../../projects/stacks/workload-groups.js';
import { type FailoverGroup, groupsAmong, instancesOf } from './failover-groups.js';
import { isHealable } from './healable-groups.js';
import { readLostInstances } from './healing-order.js';
import { StalledPoolFailovers } from './stalled-pool-failovers.js';
import { HEALS_STALLED_POOLS, stalledPoolOf } from './stalled-pools.js';
import { healingThresholdMs } from './terms.js';

const ROUND_MS = 1_000;
/** The pause after a pass, for the groups that it had to leave. */
const RETRY_MS = 30_000;

/** Healing for a member that its cluster hears, and one of its local pools does not answer. It gives away the groups that ran in it. */
@Injectable()
export class StalledPoolHealing {
  /** In milliseconds of `performance.now`. */
  private nextPassMs = 0;
  private readonly stopped = new AbortController();
  private readonly loop = new Loop(
    () => this.round(),
    (err) => this.log.warn({ err }, 'could not fail over the instances of a stalled pool; retrying'),
  );

  constructor(
    @StoreOf private readonly store: Store,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @Inject(StalledPoolFailovers) private readonly failovers: StalledPoolFailovers,
    @Log private readonly log: Log,
  ) {}

  start(): void {
    this.loop.every(rounds(this.store, ROUND_MS));
  }

  async stop(): Promise<void> {
    this.stopped.abort();
    await this.loop.stop();
  }

  /** The threshold counts from the report of the stall. One file that hangs alone does not close a lane. */
  private lostPools(): StalledDisk[] {
    const closed = lanes.silent.filter(({ kind, isClosed }) => kind === 'pool' && isClosed);
    if (closed.length === 0 || !this.thisMember.isClustered) return [];
    // Such a member could not complete its own fence, and the leader heals it as a whole.
    if (lanes.silent.some(({ kind }) => kind === 'system')) return [];
    const config = globalConfigNow(this.store);
    const thresholdMs = config.bool(HEALS_STALLED_POOLS) ? healingThresholdMs(config) : undefined;
    return thresholdMs === undefined ? [] : closed.filter(({ silentMs }) => silentMs >= STALLED_MS + thresholdMs);
  }

  private async round(): Promise<void> {
    if (performance.now() < this.nextPassMs || this.lostPools().length === 0) return;
    const read = new SlicedRead(this.store);
    const self = this.thisMember.id;
    const ordered = idsOf(
      await readLostInstances(
        read,
        read.now((view) => idsWithCopies(view, self)),
      ),
    );
    const seen = new Set<number>();
    for (const group of await read.collect(ordered, (view, slice) => groupsAmong(view, self, slice, seen))) {
      if (this.stopped.signal.aborted) return;
      if (stalledPoolOf(group, this.lostPools()) !== undefined && isHealable(group)) await this.giveAway(group);
    }
    this.nextPassMs = performance.now() + RETRY_MS;
  }

  /** A stopped group stays, because a failover would only cost it data. */
  private async giveAway(group: FailoverGroup): Promise<void> {
    const first = instancesOf(group).find(isMeantToRun);
    if (first === undefined) return;
    try {
      this.resume(await this.failovers.giveAway(first.id, {}));
    } catch (error) {
      this.log.warn({ instance: first.name, reason: messageOf(error) }, 'instance of a stalled pool not restarted elsewhere');
    }
  }

  /** In the background: a slow start must not hold up the next group. */
  private resume(taken: readonly InstanceRecord[]): void {
    this.failovers
      .resume(undefined, taken, this.stopped.signal)
      .catch((err: unknown) => this.log.error({ err }, 'could not start an instance that left a stalled pool'));
  }
}
