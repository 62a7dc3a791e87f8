import type { StorageBucketKey } from '@incus/api/storage/storage-bucket.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import type { BucketName, BucketRecord } from '@incus/db/repositories/storage/storage-buckets.repository.js';
import type { View } from '@incus/db/store/store.js';
import type { Attributes } from '../objects/object-meta.js';
import type { Content } from '../objects/object-staging.js';
import type { ObjectChecksum } from '../protocol/checksums.js';

/** An object on its way into or out of a backup. Its content must be read before the next object is. */
export interface CarriedObject {
  readonly key: string;
  readonly content: Content;
  readonly attributes: Attributes;
  readonly modifiedAt: Date;
  readonly checksum?: ObjectChecksum | undefined;
}

export type BucketSpec = BucketName & { readonly config: ConfigMap };

export interface BucketContent {
  readonly keys: readonly StorageBucketKey[];
  /** Undefined: the bucket is empty. */
  readonly objects?: AsyncIterable<CarriedObject>;
}

export interface KeyChange {
  readonly name: string;
  /** Undefined: the key is deleted. */
  readonly key: StorageBucketKey | undefined;
  readonly isNew: boolean;
  /** Runs the checks of the commit, before anything is changed. */
  readonly admit: (view: View) => void;
}

/** Changes the rows. */
export type Commit = () => Promise<void>;

/** Keeps the objects of buckets in agreement with their rows, also through a failure or a crash. */
export interface BucketStorage {
  /** @throws Fault `invalid` */
  validate(bucket: Omit<BucketSpec, 'project'>): void;
  /** Serializes the changes of a bucket on this member. First completes what an earlier failure has left. */
  locked<T>(bucket: BucketName, work: () => Promise<T>): Promise<T>;
  /** Call it while holding the lock. @param insertRows Gets the keys with their final credentials. */
  create(
    bucket: BucketSpec,
    content: BucketContent,
    signal: AbortSignal,
    insertRows: (keys: readonly StorageBucketKey[]) => Promise<void>,
  ): Promise<void>;
  /** Call it while holding the lock. */
  update(bucket: BucketRecord, config: ConfigMap, commit: Commit): Promise<void>;
  /** Call it while holding the lock. */
  remove(bucket: BucketRecord, commit: Commit): Promise<void>;
  changeKey(bucket: BucketRecord, change: KeyChange, commit: Commit): Promise<void>;
  /** Passes the objects to `work`, in the order of their keys. @param atInstant A gateway cannot do that, and ignores it. */
  read(
    bucket: BucketRecord,
    signal: AbortSignal,
    work: (objects: AsyncIterable<CarriedObject>, signal: AbortSignal) => Promise<void>,
    atInstant?: boolean,
  ): Promise<void>;
}
