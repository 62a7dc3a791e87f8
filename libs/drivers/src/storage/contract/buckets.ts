import type { StorageBucketKey } from '@incus/api/storage/storage-bucket.js';
import type { Config } from './specs.js';

/** What the daemon knows about the buckets of a driver without running its tools. */
export interface GatewayDefinition {
  /** The pool keys that say where the buckets are. They cannot change while the pool has buckets. */
  readonly locationKeys: readonly string[];
  urlOf(pool: Config, bucket: string): string;
}

export type GatewayKey = Omit<StorageBucketKey, 'description'>;

/** Its content must be read before the next object is. */
export interface GatewayObject {
  readonly key: string;
  readonly bytes: number;
  readonly chunks: AsyncIterable<Buffer> | Iterable<Buffer>;
  /** HTTP headers with names in lower case. Each character of a value is one byte. */
  readonly headers: Readonly<Record<string, string>>;
  readonly modifiedAt: Date;
}

/** A bucket that has a row in the database. Its access keys prove that the bucket in the gateway is the same one. */
export interface StoredBucket {
  readonly name: string;
  readonly accessKeys: readonly string[];
}

/** A bucket before it has a row. */
export interface NewGatewayBucket {
  readonly name: string;
  /** A random text that marks everything that this creation makes. */
  readonly mark: string;
}

/**
 * The buckets of a pool in an S3 gateway, which all members share with other users. Each method gets the pool's configuration, and throws
 * a Fault `conflict` instead of changing a foreign bucket.
 */
export interface GatewayBuckets {
  /** @throws Fault `conflict` or `invalid` for a name that a new bucket cannot have */
  requireFree(pool: Config, name: string): Promise<void>;
  /** Creates a bucket without keys and without a quota. After a failure or a crash, call {@link abandon}. */
  create(pool: Config, bucket: NewGatewayBucket, objects: AsyncIterable<GatewayObject> | undefined, signal: AbortSignal): Promise<void>;
  /** Removes what has the mark. Safe to repeat. */
  abandon(pool: Config, bucket: NewGatewayBucket): Promise<void>;
  /** Removes the objects and keys too. Safe to repeat. */
  delete(pool: Config, bucket: StoredBucket): Promise<void>;
  /** The current objects, in the order of their keys. */
  objects(pool: Config, bucket: StoredBucket, signal: AbortSignal): AsyncGenerator<GatewayObject>;

  /** @param bytes Undefined: no quota. */
  setQuota(pool: Config, bucket: StoredBucket, bytes: number | undefined): Promise<void>;
  /** @throws Fault `conflict` or `invalid` for a name that a new key cannot have */
  requireFreeKey(pool: Config, bucket: StoredBucket, name: string): Promise<void>;
  /**
   * Creates or changes a key. Its former access key stays valid until {@link revokeKey}. Safe to repeat.
   * @returns false if a different key in the gateway has the access key; nothing was done.
   */
  grantKey(pool: Config, bucket: StoredBucket, key: GatewayKey): Promise<boolean>;
  /** Safe to repeat. @param kept The one access key that stays valid. Undefined: the key is removed. */
  revokeKey(pool: Config, bucket: StoredBucket, name: string, kept?: string): Promise<void>;
}
