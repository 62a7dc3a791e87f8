import { clock } from '../../core/clock.js';

/** How often it is looked, in milliseconds. */
const LOOK_MS = 20;
/** Without work for so long, it is not looked any more. */
const REST_MS = 2_000;

/**
 * How late the event loop was: for so long everybody had to wait. It is watched only while there is work, because a watch wakes the
 * CPU 50 times a second.
 */
export class LoopDelay {
  private worstMs = 0;
  private dueAtMs = 0;
  private workedAtMs = 0;
  private timer: NodeJS.Timeout | undefined;

  constructor(private readonly now: () => number = () => performance.now()) {}

  /** Work has begun or ended. */
  noteWork(): void {
    this.workedAtMs = this.now();
    if (this.timer === undefined) this.next();
  }

  /** @returns The longest delay since the last call, in seconds. */
  takeWorst(): number {
    const worstMs = Math.max(this.worstMs, this.lateMs());
    this.worstMs = 0;
    // What was told now is not told again when the timer fires.
    this.dueAtMs = Math.max(this.dueAtMs, this.now());
    return worstMs / 1000;
  }

  close(): void {
    clearTimeout(this.timer);
    this.timer = undefined;
  }

  private lateMs(): number {
    return this.timer === undefined ? 0 : Math.max(0, this.now() - this.dueAtMs);
  }

  private next(): void {
    this.dueAtMs = this.now() + LOOK_MS;
    this.timer = clock.after(LOOK_MS, () => {
      this.worstMs = Math.max(this.worstMs, this.lateMs());
      this.timer = undefined;
      if (this.now() - this.workedAtMs < REST_MS) this.next();
    });
  }
}
