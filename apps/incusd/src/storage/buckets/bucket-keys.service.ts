import { Inject, Injectable } from '@nestjs/common';
import type { StorageBucketKey, StorageBucketKeyPut, StorageBucketKeysPost } from '@incus/api/storage/storage-bucket.js';
import {
  admitNewBucketKey,
  deleteBucketKey,
  getBucketKey,
  insertBucketKey,
  listBucketKeys,
  updateBucketKey,
} from '@incus/db/repositories/storage/storage-bucket-keys.repository.js';
import { type BucketRecord, getBucketById } from '@incus/db/repositories/storage/storage-buckets.repository.js';
import type { Store, Tx, View } from '@incus/db/store/store.js';
import type { Caller } from '../../core/access/caller.js';
import { PoolMounts } from '../pools/pool-mounts.js';
import { StoreOf } from '../../core/store.port.js';
import { completedKey } from './core/bucket-checks.js';
import { bucketEvent, type NamedBucket, requestedBucket } from './core/bucket-names.js';
import { visibleKey } from './core/bucket-render.js';
import type { KeyChange } from './core/bucket-storage.js';
import { BucketStorages } from './core/bucket-storages.js';

@Injectable()
export class BucketKeysService {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(PoolMounts) private readonly mounts: PoolMounts,
    @Inject(BucketStorages) private readonly storages: BucketStorages,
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
    const bucket = await this.store.read((view) => this.find(view, caller, named));
    const admit = (view: View): void => admitNewBucketKey(view, bucket.id, key);
    await this.change(bucket, { name: key.name, key, isNew: true, admit }, (tx) => {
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
    const bucket = await this.store.read((view) => this.find(view, caller, named));
    const admit = (view: View): void => check(getBucketKey(view, bucket.id, name));
    await this.change(bucket, { name, key, isNew: false, admit }, (tx) => {
      admit(tx);
      updateBucketKey(tx, bucket.id, key);
      tx.emit(bucketEvent(caller, 'key-updated', bucket, 'keys', name));
    });
  }

  async remove(caller: Caller, named: NamedBucket, name: string): Promise<void> {
    const bucket = await this.store.read((view) => this.find(view, caller, named));
    const admit = (view: View): void => void getBucketKey(view, bucket.id, name);
    await this.change(bucket, { name, key: undefined, isNew: false, admit }, (tx) => {
      deleteBucketKey(tx, bucket.id, name);
      tx.emit(bucketEvent(caller, 'key-deleted', bucket, 'keys', name));
    });
  }

  private change(bucket: BucketRecord, change: KeyChange, write: (tx: Tx) => void): Promise<void> {
    return this.storages.of(bucket.pool).changeKey(bucket, change, () =>
      this.store.transaction(async (tx) => {
        // The bucket may have been deleted since the request began.
        getBucketById(tx, bucket.id);
        write(tx);
      }),
    );
  }

  private find(view: View, caller: Caller, named: NamedBucket): BucketRecord {
    return requestedBucket(view, this.mounts.memberId(view), caller, named);
  }
}
