import { isDeepStrictEqual } from 'node:util';
import { Inject, Injectable } from '@nestjs/common';
import { conflict, invalid } from '@incus/base/fault.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { listBucketKeys } from '@incus/db/repositories/storage/storage-bucket-keys.repository.js';
import {
  type BucketName,
  type BucketRecord,
  getBucketById,
  listBuckets,
} from '@incus/db/repositories/storage/storage-buckets.repository.js';
import type { Store, View } from '@incus/db/store/store.js';
import { sizeOf } from '@incus/drivers/storage/config/volume-config.js';
import type { GatewayBuckets, StoredBucket } from '@incus/drivers/storage/contract/buckets.js';
import type { StorageDriver } from '@incus/drivers/storage/driver.js';
import { PoolMounts } from '../../storage/pools/pool-mounts.js';
import { StorageDrivers, StorageDriversOf } from '../../storage/pools/storage-drivers.js';
import { StoreOf } from '../../store.port.js';

/** A change that may have reached the gateway. It has no secret key. */
export type GatewayIntent =
  | { readonly change: 'creation'; readonly mark: string; readonly driver: string; readonly config: ConfigMap }
  | { readonly change: 'quota'; readonly id: number }
  | { readonly change: 'key'; readonly id: number; readonly key: string; readonly accessKey: string | undefined };

export function bucketsOf({ buckets, definition }: StorageDriver): GatewayBuckets {
  if (buckets === undefined) throw invalid(`The storage driver "${definition.name}" has no gateway for buckets`);
  return buckets;
}

export const storedBucket = (view: View, { id, name }: BucketRecord): StoredBucket => ({
  name,
  accessKeys: listBucketKeys(view, id).map((key) => key['access-key']),
});

export const accessKeyTaken = (): Error => conflict('A bucket key using that access key already exists');

/** After a change that has succeeded, failed or been interrupted: makes the gateway agree with the rows. Safe to repeat. */
@Injectable()
export class GatewaySettlement {
  constructor(
    @StoreOf private readonly store: Store,
    @StorageDriversOf private readonly drivers: StorageDrivers,
    @Inject(PoolMounts) private readonly mounts: PoolMounts,
  ) {}

  /** @throws Fault `not-found` or `conflict` if the bucket is gone or foreign */
  async settle({ pool, project, name }: BucketName, intent: GatewayIntent): Promise<void> {
    if (intent.change === 'creation') {
      if ((await this.store.read((view) => listBuckets(view, { pool, project, name }))).length > 0) return;
      return bucketsOf(await this.drivers.require(intent.driver)).abandon(intent.config, { name, mark: intent.mark });
    }
    const { driver, spec } = this.mounts.usable(pool);
    const buckets = bucketsOf(driver);
    if (intent.change === 'quota')
      return this.follow(
        intent.id,
        (_, bucket) => sizeOf(bucket.config),
        (stored, bytes) => buckets.setQuota(spec.config, stored, bytes),
      );
    return this.follow(
      intent.id,
      (view) => listBucketKeys(view, intent.id).find((key) => key.name === intent.key),
      async ({ accessKeys }, key) => {
        // A client chose the intent's access key, and may have named that of a foreign user. It proves ownership only for the removal of
        // a new key, whose bucket was checked before.
        const pending = key === undefined && intent.accessKey !== undefined ? [intent.accessKey] : [];
        const stored = { name, accessKeys: [...accessKeys, ...pending] };
        if (key !== undefined && !(await buckets.grantKey(spec.config, stored, key))) throw accessKeyTaken();
        await buckets.revokeKey(spec.config, stored, intent.key, key?.['access-key']);
      },
    );
  }

  /** A different member may change the same rows at this time, so they are read again until they stay as they are. */
  private async follow<T>(
    id: number,
    wanted: (view: View, bucket: BucketRecord) => T,
    apply: (stored: StoredBucket, value: T) => Promise<void>,
  ): Promise<void> {
    let applied: { readonly value: T } | undefined;
    for (;;) {
      const { stored, value } = await this.store.read((view) => {
        const bucket = getBucketById(view, id);
        return { stored: storedBucket(view, bucket), value: wanted(view, bucket) };
      });
      if (applied !== undefined && isDeepStrictEqual(applied.value, value)) return;
      await apply(stored, value);
      applied = { value };
    }
  }
}
