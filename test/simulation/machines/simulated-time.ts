import { AsyncLocalStorage } from 'node:async_hooks';
import { Schedule } from '../schedule.js';
import type { Process } from './process.js';

// Node's own, before they are replaced.
const afterThisTurn = globalThis.setImmediate;
const running = new AsyncLocalStorage<Process>();
/** A storm of messages takes hardly any simulated time, so the limit of time does not end it. A busy run has a tenth of this in all. */
const EVENTS_PER_SECOND_MAX = 500_000;

/** What `setTimeout` and its like return. */
export class Timer {
  isCancelled = false;
  ref = (): this => this;
  unref = (): this => this;
  hasRef = (): boolean => true;
}

/**
 * One clock for all machines. Whatever is planned belongs to the process that plans it: it does not happen once that is gone, waits
 * while it is stopped, and takes as long as its machine's clock says. Between two events everything that can go on does, so the same
 * seed is the same run.
 */
export class SimulatedTime {
  /** Tells what happens, for whoever wants to know why. */
  trace: ((line: string) => void) | undefined;
  private readonly schedule = new Schedule();
  private counted = { second: 0, events: 0 };

  get nowMs(): number {
    return this.schedule.now;
  }

  /** Whose code runs. Undefined: that of the simulation itself. */
  get process(): Process | undefined {
    return running.getStore();
  }

  tell(who: string, what: string): void {
    this.trace?.(`${this.nowMs.toFixed(1).padStart(9)} ${who} ${what}`);
  }

  /** For whoever plans it, and by that one's clock. */
  after(ms: number, work: () => void): Timer {
    return this.plan(ms, this.process, work);
  }

  /** By the clock of a process, in which it happens. */
  plan(ms: number, process: Process | undefined, work: () => void): Timer {
    const timer = new Timer();
    const delay = Math.max(0, Number.isFinite(ms) ? ms : 0) * (process?.clockRate ?? 1);
    this.schedule.after(delay, () => this.happen(timer, work, process));
    return timer;
  }

  sleep(ms: number): Promise<void> {
    return new Promise((resolve) => void this.after(ms, resolve));
  }

  /** @throws Error when `goal` is not reached and nothing is left that could lead there, after `limitMs`, or in a storm. */
  async runUntil(goal: Promise<unknown>, limitMs: number): Promise<void> {
    const end = { isReached: false };
    const reached = goal.finally(() => void (end.isReached = true));
    // Awaited below, which is too late for Node.
    reached.catch(() => undefined);
    for (;;) {
      await new Promise<void>((resolve) => void afterThisTurn(resolve));
      if (end.isReached) break;
      if (this.nowMs > limitMs) throw new Error(`the run is not over after ${limitMs} ms`);
      this.countEvent();
      if (!this.schedule.step()) throw new Error('nothing is left to happen, and the run is not over');
    }
    await reached;
  }

  private countEvent(): void {
    const second = Math.floor(this.nowMs / 1000);
    if (second !== this.counted.second) this.counted = { second, events: 0 };
    if (++this.counted.events > EVENTS_PER_SECOND_MAX) throw new Error(`a storm: over ${EVENTS_PER_SECOND_MAX} events in second ${second}`);
  }

  private happen(timer: Timer, work: () => void, process: Process | undefined): void {
    if (timer.isCancelled) return;
    if (process === undefined) return work();
    if (process.isOver) return;
    if (process.isStopped) process.waiting.push(() => this.schedule.after(0, () => this.happen(timer, work, process)));
    else running.run(process, work);
  }
}
