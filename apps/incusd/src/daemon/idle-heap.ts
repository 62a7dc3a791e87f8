import { createRequire } from 'node:module';
import { setImmediate as turn } from 'node:timers/promises';
import { getHeapStatistics } from 'node:v8';
import { libc } from '@incus/drivers/host/libc.js';
import type { Log } from '../core/log.js';
import { aligned, Loop } from '../core/loop.js';

const PERIOD_MS = 10_000;
/** The daemon is idle if its main thread worked for less than this share of a period. */
const IDLE_SHARE = 0.1;
/** Less growth is not worth a collection, which takes about a quarter of a second of CPU time. */
const GROWTH_MIN = 1.25;
/** Between two collections without a busy period. Regular scrapes would refill the heap at once. */
const PAUSE_PERIODS = 30;

export interface Heap {
  /** Its pages, which V8's own collections leave in place, and the buffers of its objects. */
  heldBytes(): number;
  /** How long the main thread has worked since the start. */
  busyMs(): number;
  collect(): Promise<void>;
}

/**
 * Gives the garbage of past work back to the system when the daemon is idle. V8 lets its heap grow to several times the live objects,
 * and an idle daemon never reaches that limit (decision 78).
 */
export class IdleHeap {
  private readonly loop: Loop;
  private busyMs = 0;
  /** The smallest size since the last collection. Zero at first, because a start leaves garbage too. */
  private leastBytes = 0;
  private pausePeriods = 0;

  constructor(
    log: Pick<Log, 'warn'>,
    private readonly heap: Heap = v8Heap,
  ) {
    this.loop = new Loop(
      () => this.look(),
      (err) => log.warn({ err }, 'could not release unused memory'),
    );
  }

  start(): void {
    this.busyMs = this.heap.busyMs();
    this.loop.every(aligned(PERIOD_MS));
  }

  stop(): Promise<void> {
    return this.loop.stop();
  }

  private async look(): Promise<void> {
    const beforeMs = this.busyMs;
    const heldBytes = this.heap.heldBytes();
    this.busyMs = this.heap.busyMs();
    this.leastBytes = Math.min(this.leastBytes, heldBytes);
    const isBusy = this.busyMs - beforeMs >= IDLE_SHARE * PERIOD_MS;
    this.pausePeriods = isBusy ? 0 : this.pausePeriods - 1;
    if (isBusy || this.pausePeriods > 0 || heldBytes < GROWTH_MIN * this.leastBytes) return;
    this.pausePeriods = PAUSE_PERIODS;
    try {
      await this.heap.collect();
    } finally {
      this.leastBytes = this.heap.heldBytes();
      // The collection itself does not count as work.
      this.busyMs = this.heap.busyMs();
    }
  }
}

export const v8Heap: Heap = {
  heldBytes: () => {
    const { total_physical_size: pages, external_memory: buffers } = getHeapStatistics();
    return pages + buffers;
  },
  busyMs: () => performance.eventLoopUtilization().active,
  // Unlike `gc()`, this collection also compacts the heap and unmaps its free pages. A session within the process opens no port.
  collect: async () => {
    // Node can be built without this module.
    const { Session } = createRequire(import.meta.url)('node:inspector/promises') as typeof import('node:inspector/promises');
    const session = new Session();
    session.connect();
    try {
      await session.post('HeapProfiler.collectGarbage');
    } finally {
      // V8 holds a lock of the session while it answers.
      await turn();
      session.disconnect();
    }
    libc().trimHeap();
  },
};
