import { Inject, Injectable } from '@nestjs/common';
import type { BucketName, BucketRecord } from '@incus/db/repositories/storage/storage-buckets.repository.js';
import { sizeOf } from '@incus/drivers/storage/config/volume-config.js';
import { PoolMounts } from '../../storage/pools/pool-mounts.js';
import { ObjectStore } from '../objects/object-store.js';
import { S3Error } from '../protocol/s3-error.js';
import { bucketRef } from './bucket-names.js';

/** Requests that one bucket serves at once. Each has buffers and open files. */
const REQUESTS_MAX = 128;
/** Slow downloads must leave room for writes. */
const READS_MAX = 96;

/** Exports are not limited, because S3 clients cannot start them. */
export type Purpose = 'read' | 'write' | 'export';

interface Open {
  readonly store: Promise<ObjectStore>;
  readonly closing: AbortController;
  /** Each with a promise that resolves when it has ended. */
  readonly users: Map<AbortController, Promise<unknown>>;
  readonly counts: Record<Purpose, number>;
}

const keyOf = ({ pool, project, name }: BucketName): string => `${pool}/${project}/${name}`;

/** The one `ObjectStore` of each bucket on this member, and the requests that use it. */
@Injectable()
export class OpenBuckets {
  private readonly open = new Map<string, Open>();
  private readonly blocked = new Set<string>();

  constructor(@Inject(PoolMounts) private readonly mounts: PoolMounts) {}

  /**
   * Read the row and call this without an `await` in between, so that a deletion cannot miss the work.
   * @param work Must end soon after its signal aborts.
   */
  async use<T>(
    bucket: BucketRecord,
    purpose: Purpose,
    signal: AbortSignal,
    work: (store: ObjectStore, signal: AbortSignal) => Promise<T>,
  ): Promise<T> {
    const key = keyOf(bucket);
    if (this.blocked.has(key)) throw new S3Error('ServiceUnavailable', 'The bucket is being resized or deleted');
    signal.throwIfAborted();
    const { store, users, counts } = this.open.get(key) ?? this.openNow(bucket);
    if (purpose !== 'export' && counts.read + counts.write >= REQUESTS_MAX)
      throw new S3Error('SlowDown', `The bucket serves ${REQUESTS_MAX} requests already`);
    if (purpose === 'read' && counts.read >= READS_MAX) throw new S3Error('SlowDown', `The bucket serves ${READS_MAX} reads already`);
    counts[purpose]++;
    const user = new AbortController();
    const abort = (): void => user.abort();
    signal.addEventListener('abort', abort);
    const running = store.then((objects) => {
      user.signal.throwIfAborted();
      objects.space.limit = sizeOf(bucket.config);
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
  async whileClosed(bucket: BucketName, work: () => Promise<void>): Promise<void> {
    const key = keyOf(bucket);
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

  private openNow(bucket: BucketRecord): Open {
    const { driver, spec } = this.mounts.usable(bucket.pool);
    const [key, ref, closing] = [keyOf(bucket), bucketRef(bucket), new AbortController()];
    const store = driver.volumes.activate(spec, ref).then(() => ObjectStore.open(driver.volumes.path(spec, ref), closing.signal));
    const open: Open = { store, closing, users: new Map(), counts: { read: 0, write: 0, export: 0 } };
    this.open.set(key, open);
    // The waiting requests report the failure, and the next one tries again.
    store.catch(() => this.open.get(key) === open && this.open.delete(key));
    return open;
  }
}
