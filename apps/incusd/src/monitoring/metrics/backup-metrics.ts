import { Injectable } from '@nestjs/common';
import { nodesNow } from '@incus/db/repositories/cluster/nodes.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { type BackupFacts, backupFacts } from '../health/facts/backup-facts.js';
import { faultTolerance } from '../../core/member/fault-tolerance.js';
import { type Peers, PeersOf } from '../../core/member/peers.js';
import { type ThisMember, ThisMemberOf } from '../../core/member/this-member.js';
import { StoreOf } from '../../core/store.port.js';
import { backupSeries, type Share } from './backup-series.js';

/** Listing the jobs reads every instance that has one. */
const KEPT_MS = 30_000;

/** This member's share of the series about scheduled backup jobs and repositories. */
@Injectable()
export class BackupMetrics {
  private kept: { readonly untilMs: number; readonly facts: Promise<BackupFacts> } | undefined;

  constructor(
    @StoreOf private readonly store: Store,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @PeersOf private readonly peers: Peers,
  ) {}

  async text(allowed: ReadonlySet<string> | undefined): Promise<string> {
    return backupSeries(await this.facts(), this.share(), allowed);
  }

  private facts(): Promise<BackupFacts> {
    if (this.kept === undefined || this.kept.untilMs <= performance.now()) {
      const kept = { untilMs: performance.now() + KEPT_MS, facts: backupFacts(this.store, this.thisMember.isClustered) };
      this.kept = kept;
      // The next scrape tries again.
      kept.facts.catch(() => void (this.kept === kept && (this.kept = undefined)));
    }
    return this.kept.facts;
  }

  share(): Share {
    const { store, thisMember } = this;
    if (!thisMember.isClustered) return { self: '', reachable: new Set(), isFirst: true };
    const others = this.peers.reachable();
    // A member that is cut off must not repeat, from its stale replica, what the others serve.
    const isFirst = others.every(({ id }) => id > thisMember.id) && faultTolerance(store.log.status(), nodesNow(store)) >= 0;
    return { self: thisMember.name, reachable: new Set(others.map(({ name }) => name)), isFirst };
  }
}
