import { once } from 'node:events';
import { BucketUses, type Purpose } from '../core/bucket-uses.js';
import { ObjectStore } from '../objects/object-store.js';
import { S3Error } from '../protocol/s3-error.js';
import type { BucketLanes } from './bucket-lanes.js';
import type { Opened, Request, ServedBucket } from './s3-calls.js';

/** Tenants choose access keys, and each match costs a signature. */
const GRANTS_MAX = 100;

export interface Grant {
  readonly bucket: ServedBucket;
  readonly secretKey: string;
  readonly role: string;
}

/** The buckets as the S3 process knows them. The daemon sends their keys, and opens a volume when it is first needed. */
export class ServedBuckets {
  private byAccessKey = new Map<string, Grant[]>();
  private readonly uses = new BucketUses();
  private readonly owning = new Map<string, Promise<unknown>>();
  private readonly pauses = new Map<string, AbortController>();

  constructor(
    private readonly ask: (request: Request) => Promise<unknown>,
    private readonly lanes: BucketLanes | undefined,
  ) {}

  replace(buckets: readonly ServedBucket[]): void {
    this.byAccessKey = new Map();
    for (const bucket of buckets)
      for (const { accessKey, secretKey, role } of bucket.grants) {
        if (!this.byAccessKey.has(accessKey)) this.byAccessKey.set(accessKey, []);
        this.byAccessKey.get(accessKey)?.push({ bucket, secretKey, role });
      }
  }

  /** @param name Empty: in all buckets. */
  grantsOf(accessKey: string, name: string): Grant[] {
    return (this.byAccessKey.get(accessKey) ?? []).filter(({ bucket }) => name === '' || bucket.name === name).slice(0, GRANTS_MAX);
  }

  /** As `BucketUses.use`. */
  async use<T>(
    { id, bytesMax }: ServedBucket,
    purpose: Purpose,
    signal: AbortSignal,
    work: (store: ObjectStore, signal: AbortSignal) => Promise<T>,
  ): Promise<T> {
    try {
      return await this.uses.use({ id, open: (closing) => this.open(id, closing) }, purpose, signal, (store, ending) => {
        store.space.limit = bytesMax;
        return work(store, ending);
      });
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== 'EACCES') throw error;
      // An administrator or an earlier release has written there as root.
      if (!this.owning.has(id))
        this.owning.set(
          id,
          this.ask({ do: 'own', id }).finally(() => this.owning.delete(id)),
        );
      await this.owning.get(id);
      throw new S3Error('ServiceUnavailable', 'Files of the bucket had the wrong owner, which is corrected now. Try again');
    }
  }

  /** Resolves when no object of the bucket can change. That lasts until {@link resume}, or until the bucket is closed. */
  pause(id: string, token: string): Promise<void> {
    const resumed = new AbortController();
    this.pauses.set(token, resumed);
    return new Promise((resolve, reject) => {
      const hold = (store: ObjectStore, ending: AbortSignal): Promise<unknown> =>
        store.withoutChanges(async () => {
          resolve();
          if (!ending.aborted) await once(ending, 'abort');
        });
      this.uses.use({ id, open: (closing) => this.open(id, closing) }, 'daemon', resumed.signal, hold).catch(reject);
    });
  }

  resume(token: string): void {
    this.pauses.get(token)?.abort();
    this.pauses.delete(token);
  }

  close(id: string): Promise<void> {
    return this.uses.whileClosed(id, async () => this.lanes?.close(id));
  }

  private async open(id: string, closing: AbortSignal): Promise<ObjectStore> {
    const opened = (await this.ask({ do: 'open', id })) as Opened;
    if ('code' in opened) throw new S3Error(opened.code as S3Error['code'], opened.message);
    await this.lanes?.open(id, opened.path);
    return ObjectStore.open(opened.path, closing);
  }
}
