import { clock } from './clock.js';

/** Calls `tick` repeatedly, until the function that it returns is called. */
export type Pace = (tick: () => void) => () => void;

/** Ticks at the multiples of a period, so that an idle daemon wakes once for all such loops. The first pause lasts one to two periods. */
export function aligned(periodMs: number): Pace {
  return (tick) => {
    const ring = (): void => {
      timer = clock.after(untilNext(periodMs), ring);
      tick();
    };
    let timer = clock.after(periodMs + ((periodMs - (performance.now() % periodMs)) % periodMs), ring);
    return () => clearTimeout(timer);
  };
}

/** Until the next round of a pace, in milliseconds: the next multiple of it, but not the one that is being served. */
export function untilNext(paceMs: number): number {
  const restMs = paceMs - (performance.now() % paceMs);
  return restMs < paceMs / 10 ? restMs + paceMs : restMs;
}

/** Background work that runs periodically or on request, never twice at once. Requests during a run share the next run. */
export class Loop {
  private endTicks: (() => void) | undefined;
  private timer: NodeJS.Timeout | undefined;
  private running: Promise<void> | undefined;
  private isWanted = false;
  private hasStopped = false;

  /** @param onFailure Gets each error of `work`. The loop continues. */
  constructor(
    private readonly work: () => unknown,
    private readonly onFailure: (error: unknown) => void,
  ) {}

  get isStopped(): boolean {
    return this.hasStopped;
  }

  /** Runs periodically, first after one period. A period that ends during a run is skipped. @param pace A number is in milliseconds. */
  every(pace: number | Pace): void {
    if (this.hasStopped || this.endTicks !== undefined) return;
    const tick = (): void => void (this.running ?? this.now());
    const interval = typeof pace === 'number' ? clock.every(pace, tick) : undefined;
    this.endTicks = typeof pace === 'number' ? () => clearInterval(interval) : pace(tick);
  }

  /** Runs once after a pause. A run that is already planned keeps its time, so frequent requests do not delay it. */
  after(ms: number): void {
    if (this.hasStopped) return;
    this.timer ??= clock.after(ms, () => {
      this.timer = undefined;
      void this.now();
    });
  }

  /** Resolves when no run is left, also after a failure. */
  now(): Promise<void> {
    if (!this.hasStopped) this.isWanted = true;
    return (this.running ??= Promise.resolve().then(() => this.runWhileWanted()));
  }

  /** Drops the planned runs. Later calls can plan new ones. */
  cancel(): void {
    this.endTicks?.();
    clearTimeout(this.timer);
    this.endTicks = this.timer = undefined;
  }

  /** Accepts no more requests, and waits for the runs that {@link now} has promised. */
  async stop(): Promise<void> {
    this.hasStopped = true;
    this.cancel();
    await this.running;
  }

  private async runWhileWanted(): Promise<void> {
    while (this.isWanted) {
      this.isWanted = false;
      try {
        await this.work();
      } catch (error) {
        this.onFailure(error);
      }
    }
    this.running = undefined;
  }
}
