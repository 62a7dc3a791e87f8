/** Lets a number of tasks run at once, and the others in the order of their arrival. */
export class Slots {
  private running = 0;
  private readonly queue: (() => void)[] = [];
  private readonly urgent = new WeakSet<() => void>();

  /** @param size Asked each time, so it may change. */
  constructor(private readonly size: () => number) {}

  get waiting(): number {
    return this.queue.length;
  }

  /** @param signal Ends the wait. @param isUrgent It goes before the waiting tasks that are not. */
  async run<T>(signal: AbortSignal, work: () => Promise<T>, isUrgent = false): Promise<T> {
    signal.throwIfAborted();
    await new Promise<void>((resolve, reject) => {
      const leave = (): void => {
        this.queue.splice(this.queue.indexOf(enter), 1);
        reject(signal.reason);
      };
      const enter = (): void => {
        signal.removeEventListener('abort', leave);
        resolve();
      };
      signal.addEventListener('abort', leave, { once: true });
      if (isUrgent) this.urgent.add(enter);
      this.queue.splice(isUrgent ? this.queue.findLastIndex((one) => this.urgent.has(one)) + 1 : this.queue.length, 0, enter);
      this.admit();
    });
    try {
      return await work();
    } finally {
      this.running--;
      this.admit();
    }
  }

  private admit(): void {
    for (; this.queue.length > 0 && this.running < this.size(); this.running++) this.queue.shift()?.();
  }
}
