import { Injectable } from '@nestjs/common';
import type { AuditRecord } from '@incus/api/access/audit.js';
import type { ServiceClient } from '@incus/client/web/service-client.js';
import { deliveredAudit, listAudit, recordAuditDelivery } from '@incus/db/repositories/access/audit.repository.js';
import { globalConfigNow } from '@incus/db/repositories/server/server-config.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { clock } from '../../core/clock.js';
import { serviceClient } from '../../core/config/outgoing-calls.js';
import { Log } from '../../core/log.js';
import { LeaderDuty } from '../../core/member/leader-duty.js';
import { StoreOf } from '../../core/store.port.js';
import { signatureHeaders } from '../../core/webhook-signature.js';

const RECORDS_MAX = 100;

interface Webhook {
  readonly url: string;
  readonly secret: string;
}

/** Sends the audit log to `audit.webhook.url`: every record at least once, in order, signed as Standard Webhooks says. */
@Injectable()
export class AuditWebhook {
  private readonly duty: LeaderDuty;
  private readonly client: ServiceClient;
  private readonly stopping = new AbortController();
  private unwatch: (() => void) | undefined;

  constructor(
    @StoreOf private readonly store: Store,
    @Log log: Log,
  ) {
    this.client = serviceClient(store);
    this.duty = new LeaderDuty({ store, log, what: 'send audit records to the webhook', work: () => this.send(), isDue: () => true });
  }

  start(): void {
    const follow = (): void => this.follow();
    const isNews = (table: string): boolean => table === 'config' || table === 'audit_log';
    this.unwatch = this.store.watch(({ changes }) => void (changes.some(({ table }) => isNews(table)) && this.follow()), { onGap: follow });
    this.follow();
  }

  async stop(): Promise<void> {
    this.unwatch?.();
    const stopped = this.duty.stop();
    this.stopping.abort();
    await stopped;
  }

  private follow(): void {
    if (this.webhook() === undefined) this.duty.pause();
    else this.duty.resume();
  }

  private webhook(): Webhook | undefined {
    const config = globalConfigNow(this.store);
    const [url, secret] = [config.text('audit.webhook.url'), config.text('audit.webhook.secret')];
    return url === '' || secret === '' ? undefined : { url, secret };
  }

  private async send(): Promise<void> {
    for (let webhook = this.webhook(); webhook !== undefined; webhook = this.webhook()) {
      const { url } = webhook;
      const records = this.store.readNow((view) => listAudit(view, { after: deliveredAudit(view, url), limit: RECORDS_MAX, user: '' }));
      const last = records.at(-1);
      if (last === undefined) return;
      await this.post(webhook, records);
      await this.store.transaction(async (tx) => recordAuditDelivery(tx, url, last.id));
    }
  }

  /** @throws Error unless the records arrived */
  private async post({ url, secret }: Webhook, records: readonly AuditRecord[]): Promise<void> {
    const body = JSON.stringify({ type: 'audit.records', timestamp: clock.timestamp(), data: { records } });
    // The same records have the same id when they are sent again.
    const id = `audit_${records[0]?.id}_${records.at(-1)?.hash.slice(0, 16)}`;
    const { status } = await this.client.call(url, {
      method: 'POST',
      headers: { 'content-type': 'application/json', ...signatureHeaders(secret, id, body) },
      body,
      signal: this.stopping.signal,
    });
    if (status >= 300) throw new Error(`the webhook answered ${status}`);
  }
}
