import { Inject, Injectable } from '@nestjs/common';
import type { StorageBucketKey, StorageBucketKeyPut, StorageBucketKeysPost } from '@incus/api/storage/storage-bucket.js';
import {
  deleteBucketKey,
  getBucketKey,
  insertBucketKey,
  listBucketKeys,
  updateBucketKey,
} from '@incus/db/repositories/storage-bucket-keys.repository.js';
import type { BucketRecord } from '@incus/db/repositories/storage-buckets.repository.js';
import type { Store, View } from '@incus/db/store/store.js';
import type { Caller } from '../access/caller.js';
import { PoolMounts } from '../storage/pool-mounts.js';
import { StoreOf } from '../store.port.js';
import { completedKey } from './core/bucket-checks.js';
import { bucketEvent, type NamedBucket, requestedBucket } from './core/bucket-names.js';
import { visibleKey } from './core/bucket-render.js';

/** The keys of buckets. The S3 listener reads them for each request, so a change is in effect when it is committed. */
@Injectable()
export class BucketKeysService {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(PoolMounts) private readonly mounts: PoolMounts,
  ) {}

  async list(caller: Caller, named: NamedBucket): Promise<StorageBucketKey[]> {
    return this.store.read((view) => {
      const bucket = this.find(view, caller, named);
      return listBucketKeys(view, bucket.id).map((key) => visibleKey(caller, bucket, key));
    });
  }

  async get(caller: Caller, named: NamedBucket, name: string): Promise<StorageBucketKey> {
    return this.store.read((view) => {
      const bucket = this.find(view, caller, named);
      return visibleKey(caller, bucket, getBucketKey(view, bucket.id, name));
    });
  }

  async create(caller: Caller, named: NamedBucket, post: StorageBucketKeysPost): Promise<StorageBucketKey> {
    const key = completedKey(post);
    await this.store.transaction(async (tx) => {
      const bucket = this.find(tx, caller, named);
      insertBucketKey(tx, bucket.id, key);
      tx.emit(bucketEvent(caller, 'key-created', bucket, 'keys', key.name));
    });
    return key;
  }

  /** Empty credentials are generated again. @param check May refuse (ETag). */
  async update(
    caller: Caller,
    named: NamedBucket,
    name: string,
    put: StorageBucketKeyPut,
    check: (current: StorageBucketKey) => void,
  ): Promise<void> {
    const key = completedKey({ ...put, name });
    await this.store.transaction(async (tx) => {
      const bucket = this.find(tx, caller, named);
      check(getBucketKey(tx, bucket.id, name));
      updateBucketKey(tx, bucket.id, key);
      tx.emit(bucketEvent(caller, 'key-updated', bucket, 'keys', name));
    });
  }

  async remove(caller: Caller, named: NamedBucket, name: string): Promise<void> {
    await this.store.transaction(async (tx) => {
      const bucket = this.find(tx, caller, named);
      deleteBucketKey(tx, bucket.id, name);
      tx.emit(bucketEvent(caller, 'key-deleted', bucket, 'keys', name));
    });
  }

  private find(view: View, caller: Caller, named: NamedBucket): BucketRecord {
    return requestedBucket(view, this.mounts.memberId(view), caller, named);
  }
}
