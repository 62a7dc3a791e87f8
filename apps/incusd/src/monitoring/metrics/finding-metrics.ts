import { Inject, Injectable } from '@nestjs/common';
import { HealthService } from '../health/health.service.js';
import { type Lifecycle, LifecycleOf } from '../../core/lifecycle.js';
import { Log } from '../../core/log.js';
import { Loop } from '../../core/loop.js';
import { type Peers, PeersOf } from '../../core/member/peers.js';
import { type ThisMember, ThisMemberOf } from '../../core/member/this-member.js';
import { findingSeries } from './finding-series.js';

const KEPT_MS = 30_000;
/** The check must not compete with the scrape that has asked for it. */
const AFTER_SCRAPE_MS = 1_000;

/** The health report as series (decision 95). A scrape gets the last report and orders the next one, so it waits for no member. */
@Injectable()
export class FindingMetrics {
  private kept = '';
  private dueMs = 0;
  private readonly checks = new Loop(
    async () => {
      if (!this.lifecycle.stopping.aborted) this.kept = findingSeries(await this.health.report());
    },
    (err) => this.log.warn({ err }, 'could not compute the metrics of health'),
  );

  constructor(
    @Inject(HealthService) private readonly health: HealthService,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @PeersOf private readonly peers: Peers,
    @LifecycleOf private readonly lifecycle: Lifecycle,
    @Log private readonly log: Log,
  ) {}

  text(): string {
    if (!this.isOldest()) {
      this.kept = '';
      this.dueMs = 0;
    } else if (this.dueMs <= performance.now()) {
      this.dueMs = performance.now() + KEPT_MS;
      this.checks.after(AFTER_SCRAPE_MS);
    }
    return this.kept;
  }

  /** A report asks every member, so only one of those that reach each other makes it, with or without a quorum. */
  private isOldest(): boolean {
    return !this.peers.reachable().some((node) => node.id < this.thisMember.id);
  }
}
