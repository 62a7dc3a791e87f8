import { isDeepStrictEqual } from 'node:util';
import { Inject, Injectable } from '@nestjs/common';
import {
  type Delivery,
  listNotificationTargets,
  type NotificationTargetRecord,
  recordDelivery,
} from '@incus/db/repositories/server/notification-targets.repository.js';
import type { Store } from '@incus/db/store/store.js';
import type { Look } from '../health/health.service.js';
import { Log } from '../../core/log.js';
import { StoreOf } from '../../core/store.port.js';
import { FindingHistory } from './finding-history.js';
import type { NotableEvents } from './notable-events.js';
import { NotificationSender } from './notification-sender.js';
import { wishesOf } from './target-config.js';

/** The leader's work: sends each target the difference between the present and what its row says it has got. */
@Injectable()
export class Deliveries {
  private history = new FindingHistory();
  /** By the IDs of the targets: what the database could not record yet, as on a full disk. */
  private readonly unrecorded = new Map<number, Delivery>();

  constructor(
    @StoreOf private readonly store: Store,
    @Inject(NotificationSender) private readonly sender: NotificationSender,
    @Log private readonly log: Log,
  ) {}

  /** A different member has the job, and what this one has seen gets old. */
  forget(): void {
    this.history = new FindingHistory();
    this.unrecorded.clear();
  }

  async review(look: Look, events: NotableEvents, signal: AbortSignal): Promise<void> {
    // A quorum confirms this read, so a leader that has been replaced sends nothing.
    const targets = await this.store.read(listNotificationTargets);
    this.history.observe(look, performance.now());
    await Promise.all(targets.map((target) => this.deliver(target, events, signal)));
    if (this.unrecorded.size === 0) return;
    await this.store.transaction(async (tx) => {
      for (const [id, delivery] of this.unrecorded) recordDelivery(tx, id, delivery);
    });
    this.unrecorded.clear();
  }

  private async deliver(target: NotificationTargetRecord, events: NotableEvents, signal: AbortSignal): Promise<void> {
    const { reported, revision, error } = this.unrecorded.get(target.id) ?? target;
    const before = { reported, revision, error };
    const news = this.history.newsFor(reported, wishesOf(target));
    const items = [...events.after(revision), ...news.items];
    const present = this.store.revision;
    let after: Delivery = { ...before, reported: news.reported };
    if (items.length > 0) {
      const outcome = await this.sender.send(target, items, String(revision), signal);
      if (!outcome.hasArrived && signal.aborted) return;
      if (outcome.error !== '' && outcome.error !== error)
        this.log.warn({ target: target.name, reason: outcome.error }, 'could not send a notification');
      after = { ...(outcome.hasArrived ? { reported: news.reported, revision: present } : before), error: outcome.error };
    }
    if (!isDeepStrictEqual(after, before)) this.unrecorded.set(target.id, after);
  }
}
