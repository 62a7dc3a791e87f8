import { Inject, Injectable } from '@nestjs/common';
import type {
  StorageBucket,
  StorageBucketFull,
  StorageBucketKey,
  StorageBucketPut,
  StorageBucketsPost,
} from '@incus/api/storage/storage-bucket.js';
import { requireShortLists } from '@incus/api/values/list-limits.js';
import { validateChanges } from '@incus/api/values/stored-values.js';
import { admitBucket } from '@incus/db/repositories/admission/admission.js';
import { bucketBackups } from '@incus/db/repositories/storage/exports.repository.js';
import { listBucketKeys } from '@incus/db/repositories/storage/storage-bucket-keys.repository.js';
import {
  type BucketRecord,
  deleteBucket,
  getBucketById,
  listBuckets,
  updateBucket,
} from '@incus/db/repositories/storage/storage-buckets.repository.js';
import type { Store, View } from '@incus/db/store/store.js';
import type { Caller } from '../../core/access/caller.js';
import { listed } from '../../core/access/rights.js';
import { PoolMounts } from '../pools/pool-mounts.js';
import { StoreOf } from '../../core/store.port.js';
import { adminKey } from './core/bucket-checks.js';
import { BucketCreation } from './core/bucket-creation.js';
import { bucketEvent, type NamedBucket, projectOfBuckets, requestedBucket } from './core/bucket-names.js';
import { renderBucket, renderBucketBackup, visibleKey } from './core/bucket-render.js';
import { BucketStorages } from './core/bucket-storages.js';
import { S3Listener } from './s3/s3-listener.js';
import { warnOfIdleSchedule } from '../snapshots/idle-schedules.js';

@Injectable()
export class StorageBucketsService {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(PoolMounts) private readonly mounts: PoolMounts,
    @Inject(BucketCreation) private readonly creation: BucketCreation,
    @Inject(BucketStorages) private readonly storages: BucketStorages,
    @Inject(S3Listener) private readonly listener: S3Listener,
  ) {}

  /** The buckets of all members. @param isFull With keys and backups. */
  async list(caller: Caller, pool: string, isFull: boolean): Promise<(StorageBucket | StorageBucketFull)[]> {
    return this.store.read((view) => {
      const project = projectOfBuckets(view, caller.allProjects ? { project: 'default' } : caller, pool);
      const isShown = listed(view, caller, 'storage.buckets');
      return listBuckets(view, { pool, project: caller.allProjects ? undefined : project })
        .filter((bucket) => isShown(bucket.project, `${pool}/${bucket.name}`))
        .map((bucket) => this.render(caller, view, bucket, isFull));
    });
  }

  async get(caller: Caller, named: NamedBucket, isFull: boolean): Promise<StorageBucket | StorageBucketFull> {
    return this.store.read((view) => this.render(caller, view, this.find(view, caller, named), isFull));
  }

  /** @returns Its first key. */
  async create(caller: Caller, pool: string, post: StorageBucketsPost): Promise<StorageBucketKey> {
    const key = adminKey();
    await this.creation.create(caller, await this.creation.plan(caller, pool, post), { keys: [key] }, caller.signal);
    this.store.readNow((view) => warnOfIdleSchedule(view, caller, { ...post, kind: 'bucket', project: caller.project, pool }));
    return key;
  }

  /** @param change Computes the new content from the current one, and may refuse (ETag). */
  async update(caller: Caller, named: NamedBucket, change: (current: StorageBucket) => StorageBucketPut): Promise<void> {
    const checked = (view: View): { readonly bucket: BucketRecord; readonly put: StorageBucketPut } => {
      const bucket = this.find(view, caller, named);
      const put = change(renderBucket(bucket, ''));
      this.mounts.usable(bucket.pool);
      requireShortLists([put.config], [bucket.config]);
      validateChanges(put.config, bucket.config, (config) => this.storages.of(bucket.pool).validate({ ...bucket, config }));
      admitBucket(view, { ...bucket, config: put.config }, bucket);
      return { bucket, put };
    };
    const found = await this.store.read((view) => this.find(view, caller, named));
    const storage = this.storages.of(found.pool);
    await storage.locked(found, async () => {
      const { bucket, put } = await this.store.read(checked);
      await storage.update(bucket, put.config, () =>
        this.store.transaction(async (tx) => {
          updateBucket(tx, getBucketById(tx, bucket.id), put);
          tx.emit(bucketEvent(caller, 'updated', bucket));
        }),
      );
      this.store.readNow((view) => warnOfIdleSchedule(view, caller, { ...bucket, kind: 'bucket', config: put.config }, bucket.config));
    });
  }

  /** Deletes the bucket with its objects, keys and backups. */
  async remove(caller: Caller, named: NamedBucket): Promise<void> {
    const found = await this.store.read((view) => this.find(view, caller, named));
    const storage = this.storages.of(found.pool);
    await storage.locked(found, async () => {
      const bucket = await this.store.read((view) => this.find(view, caller, named));
      await storage.remove(bucket, () =>
        this.store.transaction(async (tx) => {
          deleteBucket(tx, getBucketById(tx, bucket.id).id);
          tx.emit(bucketEvent(caller, 'deleted', bucket));
        }),
      );
    });
  }

  private find(view: View, caller: Caller, named: NamedBucket): BucketRecord {
    return requestedBucket(view, this.mounts.memberId(view), caller, named);
  }

  /** Only the member of a local bucket knows its URL. */
  private render(caller: Caller, view: View, bucket: BucketRecord, isFull: boolean): StorageBucket | StorageBucketFull {
    const isHere = bucket.nodeId === this.mounts.memberId(view);
    const shown = renderBucket(bucket, isHere ? this.listener.urlOf(bucket.name) : this.storages.gatewayUrl(bucket.pool, bucket.name));
    if (!isFull) return shown;
    const keys = listBucketKeys(view, bucket.id).map((key) => visibleKey(caller, bucket, key));
    return { ...shown, backups: bucketBackups.list(view, bucket.id).map(renderBucketBackup), keys };
  }
}
