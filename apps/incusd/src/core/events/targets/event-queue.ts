import { messageOf } from '@incus/base/fault.js';
import { clock } from '../../clock.js';
import type { Log } from '../../log.js';

/** Events that arrive within this time are sent together. */
const GATHERED_MS = 1000;
const RETRIED_MS = 10_000;
/** No new batch is begun so long after the queue was closed. */
const CLOSING_MS = 3000;
/** Dropped events are reported at most so often. */
const REPORTED_MS = 60_000;

/** Limits of what is kept while the target is down. Sizes are in characters. */
const KEPT_MAX = 20_000;
const KEPT_SIZE_MAX = 16 * 1024 * 1024;
const BATCH_SIZE_MAX = 1024 * 1024;

/** The target would refuse the same events again, so they are dropped. */
export class EventsRefused extends Error {}

export interface QueueOptions<T> {
  readonly batchMax: number;
  /** Attempts after which a batch is dropped; undefined: no limit. */
  readonly attemptsMax: number | undefined;
  readonly sizeOf: (event: T) => number;
  /** @throws EventsRefused to drop the batch, any other error to have it sent again */
  readonly send: (batch: readonly T[]) => Promise<void>;
}

/** Hands events to a target in their order, each at least once. While the target is down, the newest are kept, up to a limit. */
export class EventQueue<T> {
  private readonly waiting: T[] = [];
  private waitingSize = 0;
  /** Being sent, or waiting for the next attempt. */
  private batch: readonly T[] = [];
  private attempts = 0;
  private timer: NodeJS.Timeout | undefined;
  private sending: Promise<void> | undefined;
  private closingUntilMs: number | undefined;
  private dropped = { events: 0, reason: '' };
  private reportPause: NodeJS.Timeout | undefined;

  /** @param log Its messages must not come back as events: each failure would cause the next. */
  constructor(
    private readonly options: QueueOptions<T>,
    private readonly log: Log,
  ) {}

  add(event: T): void {
    this.waiting.push(event);
    this.waitingSize += this.options.sizeOf(event);
    while (this.waiting.length > KEPT_MAX || this.waitingSize > KEPT_SIZE_MAX) {
      this.takeOldest();
      this.drop(1, 'the queue is full');
    }
    this.sendAfter(GATHERED_MS);
  }

  /** Sends what is waiting, until the first failure. */
  async close(): Promise<void> {
    this.closingUntilMs = clock.nowMs() + CLOSING_MS;
    clearTimeout(this.timer);
    await (this.sending ?? this.sendAll());
    if (this.pending > 0) this.drop(this.pending, 'the target was closed');
    this.report();
    clearTimeout(this.reportPause);
  }

  private get pending(): number {
    return this.batch.length + this.waiting.length;
  }

  private sendAfter(delayMs: number): void {
    if (this.closingUntilMs !== undefined) return;
    this.timer ??= clock.after(delayMs, () => {
      this.sending = this.sendAll().finally(() => {
        this.sending = this.timer = undefined;
        if (this.pending > 0) this.sendAfter(this.batch.length > 0 ? RETRIED_MS : GATHERED_MS);
      });
    });
  }

  private async sendAll(): Promise<void> {
    while (this.pending > 0 && clock.nowMs() < (this.closingUntilMs ?? Number.POSITIVE_INFINITY)) {
      if (this.batch.length === 0) this.batch = this.takeBatch();
      if (!(await this.attempt())) return;
      this.batch = [];
      this.attempts = 0;
    }
  }

  /** @returns Whether the batch is finished: delivered or dropped. */
  private async attempt(): Promise<boolean> {
    const { send, attemptsMax = Number.POSITIVE_INFINITY } = this.options;
    try {
      await send(this.batch);
      return true;
    } catch (error) {
      const reason = messageOf(error);
      const isFinal = error instanceof EventsRefused || ++this.attempts >= attemptsMax;
      if (isFinal) this.drop(this.batch.length, reason);
      else if (this.attempts === 1) this.log.warn({ reason }, 'could not send events to the logging target; retrying every 10 s');
      return isFinal;
    }
  }

  private takeBatch(): T[] {
    const batch: T[] = [];
    const sizeBefore = this.waitingSize;
    while (this.waiting.length > 0 && batch.length < this.options.batchMax && sizeBefore - this.waitingSize < BATCH_SIZE_MAX)
      batch.push(this.takeOldest());
    return batch;
  }

  private takeOldest(): T {
    const event = this.waiting.shift() as T;
    this.waitingSize -= this.options.sizeOf(event);
    return event;
  }

  private drop(count: number, reason: string): void {
    this.dropped = { events: this.dropped.events + count, reason };
    if (this.reportPause === undefined) this.report();
  }

  private report(): void {
    clearTimeout(this.reportPause);
    this.reportPause = undefined;
    const { dropped } = this;
    if (dropped.events === 0) return;
    this.dropped = { events: 0, reason: '' };
    this.reportPause = clock.after(REPORTED_MS, () => this.report());
    this.log.error(dropped, 'dropped events for the logging target');
  }
}
