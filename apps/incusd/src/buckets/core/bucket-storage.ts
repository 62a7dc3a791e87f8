import type { Undo } from '@incus/base/undo.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import type { BucketName, BucketRecord } from '@incus/db/repositories/storage-buckets.repository.js';
import type { Attributes } from '../objects/object-meta.js';
import type { Content } from '../objects/object-staging.js';

/** An object on its way into or out of a backup. Its content must be read before the next object is. */
export interface CarriedObject {
  readonly key: string;
  readonly content: Content;
  readonly attributes: Attributes;
  readonly modifiedAt: Date;
}

export type BucketSpec = BucketName & { readonly config: ConfigMap };

/** Keeps the objects of buckets. The rows are the caller's task. */
export interface BucketStorage {
  /** @throws Fault `conflict` if a bucket of this name has data but no row. A failed creation would remove it. */
  requireFree(bucket: BucketName): Promise<void>;
  create(bucket: BucketSpec, objects: AsyncIterable<CarriedObject> | undefined, undo: Undo, signal: AbortSignal): Promise<void>;
  /** Applies a new configuration. */
  update(bucket: BucketRecord, config: ConfigMap, undo: Undo): Promise<void>;
  /** Safe to repeat. */
  remove(bucket: BucketName): Promise<void>;
  /** Passes the objects to `work`, in the order of their keys. */
  read(
    bucket: BucketRecord,
    signal: AbortSignal,
    work: (objects: AsyncIterable<CarriedObject>, signal: AbortSignal) => Promise<void>,
  ): Promise<void>;
}
