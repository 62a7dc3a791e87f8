import { Inject, Injectable } from '@nestjs/common';
import { messageOf } from '@incus/base/fault.js';
import { listNotificationTargets, type NotificationTargetRecord } from '@incus/db/repositories/server/notification-targets.repository.js';
import type { Commit, Store } from '@incus/db/store/store.js';
import { HealthService } from '../health/health.service.js';
import { Log } from '../../core/log.js';
import { Loop } from '../../core/loop.js';
import { type Peers, PeersOf } from '../../core/member/peers.js';
import { StoreOf } from '../../core/store.port.js';
import { Deliveries } from './deliveries.js';
import { NotableEvents } from './notable-events.js';
import { QuorumAlarm } from './quorum-alarm.js';
import { wishesOf } from './target-config.js';

const LOOK_MS_MAX = 60_000;
/** The failovers of one member become one notification. */
const GATHERED_MS = 2_000;

/** Decides when the cluster's health is looked at, and by which member (decision 65). Without a target it has no timer. */
@Injectable()
export class Notifier {
  private readonly looks = new Loop(
    () => this.look(),
    (error) => this.log.warn({ reason: messageOf(error) }, 'could not finish the notifications; retrying'),
  );
  private readonly events = new NotableEvents();
  private readonly stopping = new AbortController();
  /** 0 without a target. */
  private paceMs = 0;
  private unwatch = (): void => undefined;

  constructor(
    @StoreOf private readonly store: Store,
    @PeersOf private readonly peers: Peers,
    @Inject(HealthService) private readonly health: HealthService,
    @Inject(Deliveries) private readonly deliveries: Deliveries,
    @Inject(QuorumAlarm) private readonly alarm: QuorumAlarm,
    @Log private readonly log: Log,
  ) {}

  async start(): Promise<void> {
    if (this.targets().length > 0)
      await this.alarm.load().catch((err: unknown) => this.log.warn({ err }, 'could not read the quorum alarm'));
    this.unwatch = this.store.watch((commit) => this.hear(commit), { onGap: () => this.startOver() });
    this.startOver();
  }

  async stop(): Promise<void> {
    this.unwatch();
    this.stopping.abort();
    await this.looks.stop();
  }

  private targets(): NotificationTargetRecord[] {
    return this.store.readNow(listNotificationTargets);
  }

  private startOver(): void {
    this.events.recall(this.store, Math.min(this.store.revision, ...this.targets().map(({ revision }) => revision)));
    this.follow();
  }

  private hear(commit: Commit): void {
    if (commit.changes.some(({ table }) => table === 'notification_targets')) this.follow();
    if (this.paceMs === 0 || !this.events.note(this.store, commit)) return;
    this.looks.cancel();
    this.looks.after(GATHERED_MS);
  }

  private follow(): void {
    const delays = this.targets().map((target) => wishesOf(target).delayMs);
    const paceMs = delays.length === 0 ? 0 : Math.min(LOOK_MS_MAX, ...delays);
    if (paceMs === this.paceMs) return;
    this.paceMs = paceMs;
    this.looks.cancel();
    if (paceMs === 0) this.deliveries.forget();
    else this.looks.after(Math.min(paceMs, GATHERED_MS));
  }

  private async look(): Promise<void> {
    try {
      const { signal } = this.stopping;
      const { role, leader, external } = this.store.log.status();
      const hasQuorum = leader !== undefined && external?.problem === undefined;
      const speaksForAll = !hasQuorum && (this.alarm.isRaised || this.isFirstOfTheRest());
      await this.alarm.review(this.targets(), speaksForAll ? await this.health.look() : undefined, signal);
      if (hasQuorum && role === 'leader') await this.deliveries.review(await this.health.look(), this.events, signal);
      else this.deliveries.forget();
    } finally {
      if (this.paceMs > 0) this.looks.after(this.paceMs);
    }
  }

  /** Of the members that still hear each other. */
  private isFirstOfTheRest(): boolean {
    const { self } = this.store.log.status();
    return !this.peers.others().some((node) => this.peers.isServing(node) && (node.identity?.member ?? self) < self);
  }
}
