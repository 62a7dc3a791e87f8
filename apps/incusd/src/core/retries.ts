import { clock } from './clock.js';

const FIRST_PAUSE_MS = 1_000;
const PAUSE_MS_MAX = 60_000;

/** Repeats work in the background until it succeeds. New work for a key replaces the attempts that are still to come. */
export class Retries<Key> {
  private readonly timers = new Map<Key, NodeJS.Timeout>();
  private readonly running = new Set<Promise<void>>();
  private isStopped = false;

  constructor(private readonly onFailure: (key: Key, error: unknown) => void) {}

  /** Resolves after the first attempt, also after one that failed. */
  run(key: Key, work: () => Promise<void>): Promise<void> {
    return this.attempt(key, work, FIRST_PAUSE_MS, PAUSE_MS_MAX);
  }

  /** For work that has just failed. It does not put off an attempt that is already scheduled. */
  later(key: Key, work: () => Promise<void>, pauseMsMax = PAUSE_MS_MAX): void {
    if (!this.timers.has(key)) this.schedule(key, work, FIRST_PAUSE_MS, pauseMsMax);
  }

  async stop(): Promise<void> {
    this.isStopped = true;
    for (const key of [...this.timers.keys()]) this.cancel(key);
    await Promise.all(this.running);
  }

  private async attempt(key: Key, work: () => Promise<void>, pauseMs: number, pauseMsMax: number): Promise<void> {
    this.cancel(key);
    const attempt = work().catch((error: unknown) => {
      this.onFailure(key, error);
      this.schedule(key, work, pauseMs, pauseMsMax);
    });
    this.running.add(attempt);
    await attempt;
    this.running.delete(attempt);
  }

  private schedule(key: Key, work: () => Promise<void>, pauseMs: number, pauseMsMax: number): void {
    this.cancel(key);
    const again = (): void => void this.attempt(key, work, Math.min(2 * pauseMs, pauseMsMax), pauseMsMax);
    if (!this.isStopped) this.timers.set(key, clock.after(pauseMs, again));
  }

  private cancel(key: Key): void {
    clearTimeout(this.timers.get(key));
    this.timers.delete(key);
  }
}

/**
 * Repeats work while its caller waits.
 * @param pauseAfter Gets each error, and returns the pause before the next attempt. Undefined gives up with that error.
 */
export async function retrying<T>(work: () => Promise<T>, pauseAfter: (error: unknown) => number | undefined): Promise<T> {
  for (;;) {
    try {
      return await work();
    } catch (error) {
      const pauseMs = pauseAfter(error);
      if (pauseMs === undefined) throw error;
      await clock.sleep(pauseMs);
    }
  }
}
