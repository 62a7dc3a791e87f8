import { Inject, Injectable } from '@nestjs/common';
import type { BucketName, BucketRecord } from '@incus/db/repositories/storage/storage-buckets.repository.js';
import { isFalse } from '@incus/api/values/go-text.js';
import { Captures } from '../../core/captures.js';
import { withDraft } from '../../core/usable-pool.js';
import { PoolMounts } from '../../pools/pool-mounts.js';
import { ObjectStore } from '../objects/object-store.js';
import { bucketRef } from './bucket-names.js';
import { BucketUses } from './bucket-uses.js';

/** The process that serves S3. It alone changes objects. */
export interface BucketServer {
  /** Resolves when it has the keys and sizes that are committed now. */
  syncSetup(): Promise<void>;
  /** Resolves when it no longer uses the bucket's volume. */
  release(id: string): Promise<void>;
  /** The changes of the bucket's clients wait during `work`. */
  whilePaused(id: string, work: () => Promise<void>): Promise<void>;
}

export const bucketId = ({ pool, project, name }: BucketName): string => `${pool}/${project}/${name}`;

/** The buckets of this member that the daemon reads, or has opened for the S3 server. */
@Injectable()
export class OpenBuckets {
  /** Undefined while S3 is not served. */
  server: BucketServer | undefined;
  private readonly uses = new BucketUses();

  constructor(@Inject(PoolMounts) private readonly mounts: PoolMounts) {}

  /** As `BucketUses.use`, with a store that only reads. */
  read<T>(bucket: BucketRecord, signal: AbortSignal, work: (store: ObjectStore, signal: AbortSignal) => Promise<T>): Promise<T> {
    const open = (closing: AbortSignal): Promise<ObjectStore> => this.storeOf(bucket, closing);
    return this.uses.use({ id: bucketId(bucket), open }, 'daemon', signal, work);
  }

  /** As {@link read}, from a temporary snapshot or copy, so that all objects are of one instant. */
  readAtInstant<T>(bucket: BucketRecord, signal: AbortSignal, work: (store: ObjectStore, signal: AbortSignal) => Promise<T>): Promise<T> {
    return this.read(bucket, signal, async (live, ending) => {
      const { server } = this;
      const volume = { pool: this.mounts.usable(bucket.pool), ref: bucketRef(bucket) };
      if (server === undefined || isFalse(volume.pool.spec.config['volume.backups.quiesce'])) return work(live, ending);
      await using captures = new Captures('To read its objects one by one instead, set volume.backups.quiesce=false on the pool');
      await withDraft(volume.pool, volume.ref, ending, () => server.whilePaused(bucketId(bucket), () => captures.take(volume, ending)));
      return await work(await ObjectStore.open(captures.directoryOf(volume), ending, 'reader'), ending);
    });
  }

  /** A store that only reads. Outside {@link read}, use it only while the bucket is closed. */
  async storeOf(bucket: BucketRecord, closing: AbortSignal): Promise<ObjectStore> {
    const { driver, spec } = this.mounts.usable(bucket.pool);
    await driver.volumes.activate(spec, bucketRef(bucket));
    return ObjectStore.open(driver.volumes.path(spec, bucketRef(bucket)), closing, 'reader');
  }

  /** Call it after a commit that changes a bucket or its keys. */
  async syncSetup(): Promise<void> {
    await this.server?.syncSetup();
  }

  /** Ends the requests and exports of a bucket, and refuses new ones during `work`. */
  whileClosed(bucket: BucketName, work: () => Promise<void>): Promise<void> {
    return this.uses.whileClosed(bucketId(bucket), async () => {
      await this.server?.release(bucketId(bucket));
      await work();
    });
  }

  stop(): Promise<void> {
    return this.uses.stop();
  }
}
