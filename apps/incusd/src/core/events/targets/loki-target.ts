import type { Event } from '@incus/api/server/event.js';
import type { Log } from '../../log.js';
import type { EventTarget } from './event-target.js';
import { EventQueue } from './event-queue.js';
import { type LokiEntry, lokiEntry, type LokiNaming } from './loki-entry.js';
import { truncated } from './truncated.js';
import { postJson, type WebReceiver } from './web-receiver.js';

const SENT_MAX = 1000;
/** By default Loki refuses lines of more than 256 kB. */
const LINE_BYTES_MAX = 250_000;

const sizeOf = ({ labels, line }: LokiEntry): number => Object.values(labels).reduce((sum, value) => sum + value.length, line.length);

/** Sends events to Loki, as entries with labels. */
export class LokiTarget implements EventTarget {
  private readonly queue: EventQueue<LokiEntry>;

  constructor(
    private readonly receiver: WebReceiver,
    private readonly naming: LokiNaming,
    log: Log,
    attemptsMax: number | undefined,
  ) {
    this.queue = new EventQueue({ batchMax: SENT_MAX, attemptsMax, sizeOf, send: (entries) => this.push(entries) }, log);
  }

  add(event: Event): void {
    const entry = lokiEntry(event, this.naming);
    this.queue.add({ ...entry, line: truncated(entry.line, LINE_BYTES_MAX) });
  }

  close(): Promise<void> {
    return this.queue.close();
  }

  private async push(entries: readonly LokiEntry[]): Promise<void> {
    const streams = new Map<string, { readonly stream: LokiEntry['labels']; readonly values: [string, string][] }>();
    for (const { labels, at, line } of entries) {
      const key = JSON.stringify(labels);
      const stream = streams.get(key) ?? { stream: labels, values: [] };
      stream.values.push([at, line]);
      streams.set(key, stream);
    }
    const url = `${this.receiver.url.replace(/\/$/, '')}/loki/api/v1/push`;
    await postJson({ ...this.receiver, url }, JSON.stringify({ streams: [...streams.values()] }));
  }
}
