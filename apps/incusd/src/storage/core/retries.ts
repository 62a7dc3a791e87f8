const FIRST_PAUSE_MS = 1_000;
const PAUSE_MS_MAX = 60_000;

/** Repeats work in the background until it succeeds. New work for a key replaces the attempts that are still to come. */
export class Retries<Key> {
  private readonly timers = new Map<Key, NodeJS.Timeout>();
  private readonly running = new Set<Promise<void>>();
  private isStopped = false;

  constructor(private readonly onFailure: (key: Key, error: unknown) => void) {}

  /** Resolves after the first attempt, also after one that failed. */
  async run(key: Key, work: () => Promise<void>, pauseMs = FIRST_PAUSE_MS): Promise<void> {
    this.cancel(key);
    const attempt = work().catch((error: unknown) => {
      this.onFailure(key, error);
      this.cancel(key);
      const again = (): void => void this.run(key, work, Math.min(2 * pauseMs, PAUSE_MS_MAX));
      if (!this.isStopped) this.timers.set(key, setTimeout(again, pauseMs).unref());
    });
    this.running.add(attempt);
    await attempt;
    this.running.delete(attempt);
  }

  async stop(): Promise<void> {
    this.isStopped = true;
    for (const key of [...this.timers.keys()]) this.cancel(key);
    await Promise.all(this.running);
  }

  private cancel(key: Key): void {
    clearTimeout(this.timers.get(key));
    this.timers.delete(key);
  }
}
