/**
 * Limits the wait for a lock. It is called only if the lock is taken.
 * @param giveUp Ends the wait with this error.
 * @returns A function that is called when the wait has ended.
 */
export type LockWait = (giveUp: (reason: unknown) => void) => () => void;

/** Exclusive locks by key. Waiters get a lock in the order of their arrival. A lock is not reentrant. */
export class Locks<Key = string> {
  /** A key is present while its lock is held. */
  private readonly waiters = new Map<Key, Set<() => void>>();

  /** @returns A function that releases the lock. Call it once. */
  acquire(key: Key, wait?: LockWait): Promise<() => void> {
    const release = (): void => this.release(key);
    const queue = this.waiters.get(key);
    if (queue === undefined) {
      this.waiters.set(key, new Set());
      return Promise.resolve(release);
    }
    return new Promise((resolve, reject) => {
      let endWait: (() => void) | undefined = undefined;
      const grant = (): void => {
        endWait?.();
        resolve(release);
      };
      queue.add(grant);
      endWait = wait?.((reason) => {
        if (!queue.delete(grant)) return;
        endWait?.();
        reject(reason);
      });
    });
  }

  async run<T>(key: Key, work: () => Promise<T>, wait?: LockWait): Promise<T> {
    const release = await this.acquire(key, wait);
    try {
      return await work();
    } finally {
      release();
    }
  }

  /** Takes the locks in the order of their keys, so that two callers cannot deadlock. */
  runAll<T>(keys: readonly Key[], work: () => Promise<T>, wait?: (key: Key) => LockWait | undefined): Promise<T> {
    const sorted = [...new Set(keys)].sort((a, b) => (a < b ? -1 : 1));
    return sorted.reduceRight((inner, key) => () => this.run(key, inner, wait?.(key)), work)();
  }

  isHeld(key: Key): boolean {
    return this.waiters.has(key);
  }

  /** Resolves when the holder and the current waiters have released the lock. */
  async untilFree(key: Key): Promise<void> {
    if (this.isHeld(key)) (await this.acquire(key))();
  }

  private release(key: Key): void {
    const queue = this.waiters.get(key);
    const [next] = queue ?? [];
    if (next === undefined) return void this.waiters.delete(key);
    queue?.delete(next);
    next();
  }
}
