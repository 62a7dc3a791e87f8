import type { ObjectStore } from '../objects/object-store.js';
import { S3Error } from '../protocol/s3-error.js';

/** Requests that one bucket serves at once. Each has buffers and open files. */
const REQUESTS_MAX = 128;
/** Slow downloads must leave room for writes. */
const READS_MAX = 96;

/** The daemon's own work, such as an export, is not limited. */
export type Purpose = 'read' | 'write' | 'daemon';

interface Open {
  readonly store: Promise<ObjectStore>;
  readonly closing: AbortController;
  /** Each with a promise that resolves when it has ended. */
  readonly users: Map<AbortController, Promise<unknown>>;
  readonly counts: Record<Purpose, number>;
}

interface Bucket {
  readonly id: string;
  readonly open: (closing: AbortSignal) => Promise<ObjectStore>;
}

/** The one `ObjectStore` that this process has of each bucket, and the work that uses it. */
export class BucketUses {
  private readonly open = new Map<string, Open>();
  private readonly blocked = new Set<string>();

  /**
   * Read the row and call this without an `await` in between, so that a deletion cannot miss the work.
   * @param work Must end soon after its signal aborts.
   */
  async use<T>(
    bucket: Bucket,
    purpose: Purpose,
    signal: AbortSignal,
    work: (store: ObjectStore, signal: AbortSignal) => Promise<T>,
  ): Promise<T> {
    const key = bucket.id;
    if (this.blocked.has(key)) throw new S3Error('ServiceUnavailable', 'The bucket is being resized, moved or deleted');
    signal.throwIfAborted();
    const { store, users, counts } = this.open.get(key) ?? this.openNow(bucket);
    if (purpose !== 'daemon' && counts.read + counts.write >= REQUESTS_MAX)
      throw new S3Error('SlowDown', `The bucket serves ${REQUESTS_MAX} requests already`);
    if (purpose === 'read' && counts.read >= READS_MAX) throw new S3Error('SlowDown', `The bucket serves ${READS_MAX} reads already`);
    counts[purpose]++;
    const user = new AbortController();
    const abort = (): void => user.abort();
    signal.addEventListener('abort', abort);
    const running = store.then((objects) => {
      user.signal.throwIfAborted();
      return work(objects, user.signal);
    });
    users.set(user, Promise.allSettled([running]));
    try {
      return await running;
    } finally {
      counts[purpose]--;
      users.delete(user);
      signal.removeEventListener('abort', abort);
    }
  }

  /** Ends the requests of a bucket, and refuses new ones during `work`. */
  async whileClosed(key: string, work: () => Promise<void>): Promise<void> {
    this.blocked.add(key);
    try {
      await this.close(key);
      await work();
    } finally {
      this.blocked.delete(key);
    }
  }

  async stop(): Promise<void> {
    await Promise.all([...this.open.keys()].map((key) => this.close(key)));
  }

  private async close(key: string): Promise<void> {
    const open = this.open.get(key);
    this.open.delete(key);
    if (open === undefined) return;
    for (const controller of [open.closing, ...open.users.keys()]) controller.abort();
    await Promise.all(open.users.values());
  }

  private openNow(bucket: Bucket): Open {
    const [key, closing] = [bucket.id, new AbortController()];
    const store = bucket.open(closing.signal);
    const open: Open = { store, closing, users: new Map(), counts: { read: 0, write: 0, daemon: 0 } };
    this.open.set(key, open);
    // The waiting requests report the failure, and the next one tries again.
    store.catch(() => this.open.get(key) === open && this.open.delete(key));
    return open;
  }
}
