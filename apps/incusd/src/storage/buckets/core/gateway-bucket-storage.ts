import { randomUUID } from 'node:crypto';
import { Inject, Injectable } from '@nestjs/common';
import type { StorageBucketKey } from '@incus/api/storage/storage-bucket.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { type BucketName, type BucketRecord, getBucketById } from '@incus/db/repositories/storage/storage-buckets.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { sizeOf, validateVolumeConfig } from '@incus/drivers/storage/config/volume-config.js';
import type { GatewayBuckets, StoredBucket } from '@incus/drivers/storage/contract/buckets.js';
import { Fault } from '@incus/base/fault.js';
import { PoolMounts } from '../../pools/pool-mounts.js';
import { StoreOf } from '../../../core/store.port.js';
import { completedKey } from './bucket-checks.js';
import type { BucketContent, BucketSpec, BucketStorage, Commit, KeyChange } from './bucket-storage.js';
import { fromGateway, toGateway } from './gateway-objects.js';
import { accessKeyTaken, bucketsOf, storedBucket } from './gateway-recovery.js';
import { ChangeRunner, isUnknownOutcome } from '../../../core/changes/change-runner.js';
import type { GatewayChange } from '../../../core/changes/records.js';
import { BucketLocks } from './bucket-locks.js';

interface Gateway {
  readonly buckets: GatewayBuckets;
  readonly driver: string;
  /** Of the pool. */
  readonly config: ConfigMap;
}

/** Buckets in the gateway of a pool. The gateway is changed before the rows, so that a key or bucket without a row opens nothing. */
@Injectable()
export class GatewayBucketStorage implements BucketStorage {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(PoolMounts) private readonly mounts: PoolMounts,
    @Inject(ChangeRunner) private readonly changes: ChangeRunner,
    @Inject(BucketLocks) private readonly locks: BucketLocks,
  ) {}

  validate({ name, config }: Omit<BucketSpec, 'project'>): void {
    validateVolumeConfig('bucket', 'filesystem', config, name);
  }

  locked<T>(bucket: BucketName, work: () => Promise<T>): Promise<T> {
    return this.locks.run(bucket, work);
  }

  /** The keys come last, so that no client writes before the quota is set. */
  async create(
    bucket: BucketSpec,
    { keys, objects }: BucketContent,
    signal: AbortSignal,
    insertRows: Parameters<BucketStorage['create']>[3],
  ): Promise<void> {
    const gateway = this.gatewayOf(bucket);
    const { buckets, driver, config } = gateway;
    const [name, mark, bytes] = [bucket.name, randomUUID(), sizeOf(bucket.config)];
    await buckets.requireFree(config, name);
    await this.change(bucket, { change: 'creation', mark, driver, config }, async () => {
      await buckets.create(config, { name, mark }, objects && toGateway(objects), signal);
      if (bytes !== undefined) await buckets.setQuota(config, { name, accessKeys: [] }, bytes);
      await insertRows(await grantAll(gateway, name, keys, signal));
    });
  }

  async update(bucket: BucketRecord, wanted: ConfigMap, commit: Commit): Promise<void> {
    if (sizeOf(wanted) === sizeOf(bucket.config)) return commit();
    const { buckets, config } = this.gatewayOf(bucket);
    const stored = await this.stored(bucket);
    await this.change(bucket, { change: 'quota', id: bucket.id }, async () => {
      await buckets.setQuota(config, stored, sizeOf(wanted));
      await commit();
    });
  }

  /** After a failure or a crash the row is still there, and any member can repeat the deletion. */
  async remove(bucket: BucketRecord, commit: Commit): Promise<void> {
    const { buckets, config } = this.gatewayOf(bucket);
    await buckets.delete(config, await this.stored(bucket));
    await commit();
  }

  changeKey(bucket: BucketRecord, { name, key, isNew, admit }: KeyChange, commit: Commit): Promise<void> {
    return this.locked(bucket, async () => {
      const { buckets, config } = this.gatewayOf(bucket);
      await this.store.read(admit);
      const stored = await this.stored(bucket);
      if (isNew) await buckets.requireFreeKey(config, stored, name);
      await this.change(bucket, { change: 'key', id: bucket.id, key: name, accessKey: key?.['access-key'] }, async () => {
        if (key === undefined) await buckets.revokeKey(config, stored, name);
        else if (!(await buckets.grantKey(config, stored, key))) throw accessKeyTaken();
        await commit();
      });
    });
  }

  async read(bucket: BucketRecord, signal: AbortSignal, work: Parameters<BucketStorage['read']>[2]): Promise<void> {
    const { buckets, config } = this.gatewayOf(bucket);
    const objects = fromGateway(buckets.objects(config, await this.stored(bucket), signal));
    try {
      await work(objects, signal);
    } finally {
      await objects.return(undefined);
    }
  }

  /** Afterwards the gateway is made to agree with the rows. A failed request does not wait again for a gateway that is silent. */
  private change(bucket: BucketName, change: GatewayChange, work: () => Promise<void>): Promise<void> {
    const isSilent = (error: unknown): boolean => isUnknownOutcome(error) || (error instanceof Fault && error.kind === 'unavailable');
    return this.changes.during({ kind: 'gateway-change', bucket, change }, work, isSilent);
  }

  private stored({ id }: BucketRecord): Promise<StoredBucket> {
    return this.store.read((view) => storedBucket(view, getBucketById(view, id)));
  }

  private gatewayOf({ pool }: BucketName): Gateway {
    const { driver, spec } = this.mounts.usable(pool);
    return { buckets: bucketsOf(driver), driver: spec.driver, config: spec.config };
  }
}

/** An access key is unique in a gateway. So an imported key gets new credentials while its original exists. */
async function grantAll(
  { buckets, config }: Gateway,
  name: string,
  keys: readonly StorageBucketKey[],
  signal: AbortSignal,
): Promise<StorageBucketKey[]> {
  const granted: StorageBucketKey[] = [];
  for (const given of keys) {
    signal.throwIfAborted();
    const stored = { name, accessKeys: granted.map((key) => key['access-key']) };
    let key = given;
    if (!(await buckets.grantKey(config, stored, key))) {
      key = completedKey({ ...given, 'access-key': '', 'secret-key': '' });
      if (!(await buckets.grantKey(config, stored, key))) throw accessKeyTaken();
    }
    granted.push(key);
  }
  return granted;
}
