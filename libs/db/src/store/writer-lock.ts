/**
 * One thing at a time on the writing connection. Applying goes before work that waits: what members agreed on is what
 * work should see, and what its certification will be held against.
 */
export class WriterLock {
  private readonly urgent: (() => void)[] = [];
  private readonly ordinary: (() => void)[] = [];
  private isTaken = false;

  async run<T>(isUrgent: boolean, work: () => Promise<T> | T): Promise<T> {
    if (this.isTaken) await new Promise<void>((resolve) => (isUrgent ? this.urgent : this.ordinary).push(resolve));
    this.isTaken = true;
    try {
      return await work();
    } finally {
      const next = this.urgent.shift() ?? this.ordinary.shift();
      if (next === undefined) this.isTaken = false;
      else next();
    }
  }
}
