import { Inject, Injectable } from '@nestjs/common';
import { messageOf } from '@incus/base/fault.js';
import { globalConfigNow } from '@incus/db/repositories/server/server-config.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { clock } from '../../core/clock.js';
import { Log } from '../../core/log.js';
import { type ThisMember, ThisMemberOf } from '../../core/member/this-member.js';
import { StoreOf } from '../../core/store.port.js';
import { Rebalancer } from './rebalancer.js';

const MINUTE_MS = 60_000;

/** Runs the {@link Rebalancer} on the leader, every `cluster.rebalance.interval` minutes. */
@Injectable()
export class RebalanceScheduler {
  private readonly stopping = new AbortController();
  private loop: Promise<void> | undefined;

  constructor(
    @StoreOf private readonly store: Store,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @Inject(Rebalancer) private readonly rebalancer: Rebalancer,
    @Log private readonly log: Log,
  ) {}

  start(): void {
    this.loop = this.run();
  }

  async stop(): Promise<void> {
    this.stopping.abort();
    await this.loop;
  }

  private async run(): Promise<void> {
    const { signal } = this.stopping;
    for (let minute = 1; !signal.aborted; minute++) {
      await clock.sleep(MINUTE_MS, signal).catch(() => undefined);
      if (signal.aborted) return;
      await this.minutePassed(minute).catch((error: unknown) => {
        this.log.error({ reason: messageOf(error) }, 'could not rebalance the cluster');
      });
    }
  }

  private async minutePassed(minute: number): Promise<void> {
    const interval = globalConfigNow(this.store).int('cluster.rebalance.interval');
    if (interval > 0 && minute % interval === 0 && this.isLeader()) await this.rebalancer.rebalance();
  }

  private isLeader(): boolean {
    return this.thisMember.isClustered && this.store.log.status().role === 'leader';
  }
}
