import { Inject, Injectable } from '@nestjs/common';
import { conflict, invalid, notFound } from '@incus/base/fault.js';
import { coded } from '@incus/base/standard-refusal.js';
import type { StorageBucketsPost } from '@incus/api/storage/storage-bucket.js';
import { requireShortLists } from '@incus/api/values/list-limits.js';
import { requireName } from '@incus/api/values/names.js';
import { validateChanges } from '@incus/api/values/stored-values.js';
import { insertBucketKey } from '@incus/db/repositories/storage/storage-bucket-keys.repository.js';
import { admitNewBucket, insertBucket, type NewBucket } from '@incus/db/repositories/storage/storage-buckets.repository.js';
import { getStoragePool } from '@incus/db/repositories/storage/storage-pools.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { withPoolPresets } from '@incus/drivers/storage/config/volume-config.js';
import type { Caller } from '../../../core/access/caller.js';
import { changedLocationKey } from '../../pools/pool-checks.js';
import { PoolMounts } from '../../pools/pool-mounts.js';
import { StoreOf } from '../../../core/store.port.js';
import { capabilitiesOf } from '../../core/usable-pool.js';
import { bucketNameError } from './bucket-checks.js';
import { bucketEvent, projectOfBuckets } from './bucket-names.js';
import type { BucketContent } from './bucket-storage.js';
import { BucketStorages } from './bucket-storages.js';

/** Creates buckets, empty or from a backup. */
@Injectable()
export class BucketCreation {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(PoolMounts) private readonly mounts: PoolMounts,
    @Inject(BucketStorages) private readonly storages: BucketStorages,
  ) {}

  /** @throws Fault if the pool cannot get a bucket now */
  requirePool(pool: string): void {
    // Each member would count the size and serialize the writes for itself.
    if (capabilitiesOf(this.mounts.usable(pool)).shared && !this.storages.hasGateway(pool))
      throw invalid('Storage pool does not support buckets: its members share it');
  }

  /** Validates a new bucket. @throws Fault */
  async plan(caller: Caller, pool: string, post: StorageBucketsPost): Promise<NewBucket> {
    return this.store.read((view) => {
      const project = projectOfBuckets(view, caller, pool);
      this.requirePool(pool);
      requireName(bucketNameError, post.name);
      const { spec } = this.mounts.usable(pool);
      const config = withPoolPresets(spec.config, 'bucket', post.config);
      requireShortLists([config]);
      validateChanges(config, withPoolPresets(spec.config, 'bucket', {}), (judged) =>
        this.storages.of(pool).validate({ pool, name: post.name, config: judged }),
      );
      const nodeId = this.storages.hasGateway(pool) ? null : this.mounts.memberId(view);
      const bucket = { pool, project, name: post.name, nodeId, description: post.description, config };
      admitNewBucket(view, bucket);
      return bucket;
    });
  }

  /** The data comes first and the rows last, so that a bucket exists completely or not at all. */
  create(caller: Caller, bucket: NewBucket, content: BucketContent, signal: AbortSignal): Promise<void> {
    const storage = this.storages.of(bucket.pool);
    return storage.locked(bucket, async () => {
      await this.store.read((view) => admitNewBucket(view, bucket));
      const { driver, spec } = this.mounts.usable(bucket.pool);
      await storage.create(bucket, content, signal, async (keys) => {
        await this.store.transaction(async (tx) => {
          if (projectOfBuckets(tx, caller, bucket.pool) !== bucket.project)
            throw conflict('The project was changed during the request; try again');
          const pool = getStoragePool(tx, 0, bucket.pool);
          if (pool.status !== 'Created') throw notFound('Storage pool not found', coded('missing storage pool'));
          if (changedLocationKey(driver.definition, spec.config, pool.config) !== undefined)
            throw conflict('The storage pool was changed during the request; try again');
          const id = insertBucket(tx, bucket);
          for (const key of keys) insertBucketKey(tx, id, key);
          tx.emit(bucketEvent(caller, 'created', bucket));
        });
      });
    });
  }
}
