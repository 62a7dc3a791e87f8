import { randomUUID } from 'node:crypto';
import type { Event } from '@incus/api/server/event.js';
import type { Log } from '../../log.js';
import { signatureHeaders } from '../../webhook-signature.js';
import type { EventTarget } from './event-target.js';
import { EventQueue } from './event-queue.js';
import { postJson, type WebReceiver } from './web-receiver.js';

interface Message {
  /** Stable across retries. */
  readonly id: string;
  readonly body: string;
}

/** Posts each event to an address, in the form that `/1.0/events` has. */
export class WebhookTarget implements EventTarget {
  private readonly queue: EventQueue<Message>;

  constructor(
    private readonly receiver: WebReceiver,
    /** Signs the events; empty: they are not signed. */
    private readonly secret: string,
    log: Log,
    attemptsMax: number | undefined,
  ) {
    this.queue = new EventQueue({ batchMax: 1, attemptsMax, sizeOf: ({ body }) => body.length, send: (batch) => this.post(batch) }, log);
  }

  add(event: Event): void {
    this.queue.add({ id: randomUUID(), body: JSON.stringify(event) });
  }

  close(): Promise<void> {
    return this.queue.close();
  }

  private async post(messages: readonly Message[]): Promise<void> {
    const { receiver, secret } = this;
    for (const { id, body } of messages) await postJson(receiver, body, secret === '' ? {} : signatureHeaders(secret, id, body));
  }
}
