import { getHeapStatistics, setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { forgetProgramPages } from '@incus/drivers/host/programs/program-pages.js';
import { clock } from '../clock.js';

/** Without work for so long, memory is given back, in milliseconds. */
const REST_MS = 15_000;
/** Less than this is not worth a collection. */
const WORTH_BYTES = 4 * 2 ** 20;
/** The same for the whole process. A join, for example, adds a thread and much of Node's program, but little to this heap. */
const WORTH_RESIDENT_BYTES = 32 * 2 ** 20;

/** V8's own switches for it. They may change at any time. */
export interface Heap {
  usedBytes(): number;
  residentBytes(): number;
  /** @param isSmall Whether V8 prefers a small heap to fast allocation. */
  prefer(isSmall: boolean): void;
  collect(): void;
  /** Takes code that is in memory and not used out of it. */
  forgetCode(): void;
}

/**
 * Gives memory back to the system while the daemon has nothing to do. A start leaves 10 MiB of garbage, which V8 collects only when
 * something is allocated, and 40 MiB of Node's program that are not used again. Returning them takes about 30 ms.
 */
export class IdleHeap {
  private workedAtMs = 0;
  private isResting = false;
  private leftBytes = 0;
  private leftResidentBytes = 0;
  private timer: NodeJS.Timeout | undefined;

  constructor(
    private readonly heap: Heap = v8Heap,
    private readonly now: () => number = () => performance.now(),
  ) {}

  noteWork(): void {
    this.workedAtMs = this.now();
    if (this.isResting) this.heap.prefer(false);
    this.isResting = false;
    if (this.timer === undefined) this.lookIn(REST_MS);
  }

  close(): void {
    clearTimeout(this.timer);
    this.timer = undefined;
  }

  private lookIn(ms: number): void {
    this.timer = clock.after(ms, () => {
      this.timer = undefined;
      const restMs = this.workedAtMs + REST_MS - this.now();
      if (restMs > 0) this.lookIn(restMs);
      else this.rest();
    });
  }

  private rest(): void {
    const hasHeapGrown = this.heap.usedBytes() >= this.leftBytes + WORTH_BYTES;
    if (!hasHeapGrown && this.heap.residentBytes() < this.leftResidentBytes + WORTH_RESIDENT_BYTES) return;
    this.heap.prefer(true);
    this.heap.collect();
    this.heap.forgetCode();
    this.isResting = true;
    this.leftBytes = this.heap.usedBytes();
    this.leftResidentBytes = this.heap.residentBytes();
  }
}

const v8Heap: Heap = {
  usedBytes: () => getHeapStatistics().used_heap_size,
  residentBytes: () => process.memoryUsage.rss(),
  prefer: (isSmall) => setFlagsFromString(isSmall ? '--optimize-for-size' : '--no-optimize-for-size'),
  collect: () => {
    setFlagsFromString('--expose-gc');
    (runInNewContext('gc') as () => void)();
    setFlagsFromString('--no-expose-gc');
  },
  forgetCode: forgetProgramPages,
};
