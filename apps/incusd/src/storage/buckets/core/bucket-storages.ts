import { Inject, Injectable } from '@nestjs/common';
import { STORAGE_DRIVERS } from '@incus/drivers/storage/registry.js';
import { KnownPools } from '../../pools/known-pools.js';
import type { BucketStorage } from './bucket-storage.js';
import { GatewayBucketStorage } from './gateway-bucket-storage.js';
import { LocalBucketStorage } from './local-bucket-storage.js';

/** Finds where the buckets of a pool are. Works for a pool that is unusable on this member. */
@Injectable()
export class BucketStorages {
  constructor(
    @Inject(KnownPools) private readonly pools: KnownPools,
    @Inject(LocalBucketStorage) private readonly local: LocalBucketStorage,
    @Inject(GatewayBucketStorage) private readonly gateway: GatewayBucketStorage,
  ) {}

  of(pool: string): BucketStorage {
    return this.hasGateway(pool) ? this.gateway : this.local;
  }

  /** The buckets of such a pool belong to no member. */
  hasGateway(pool: string): boolean {
    return STORAGE_DRIVERS.get(this.pools.byName().get(pool)?.driver ?? '')?.gateway !== undefined;
  }

  /** Empty for a pool without a gateway. */
  gatewayUrl(pool: string, bucket: string): string {
    const { driver = '', config = {} } = this.pools.byName().get(pool) ?? {};
    return STORAGE_DRIVERS.get(driver)?.gateway?.urlOf(config, bucket) ?? '';
  }
}
