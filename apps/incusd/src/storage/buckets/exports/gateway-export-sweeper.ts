import { Inject, Injectable } from '@nestjs/common';
import { listBuckets } from '@incus/db/repositories/storage/storage-buckets.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { Log } from '../../../core/log.js';
import { KnownPools } from '../../pools/known-pools.js';
import { StoreOf } from '../../../core/store.port.js';
import { ExportFiles } from '../../exports/export-files.js';
import { bucketPlace } from '../core/bucket-names.js';
import { BucketStorages } from '../core/bucket-storages.js';

/** Any member can delete a bucket in a gateway. Each member then removes the backups that it has made of that bucket. */
@Injectable()
export class GatewayExportSweeper {
  private running: Promise<void> = Promise.resolve();
  private unwatch: (() => void) | undefined;

  constructor(
    @StoreOf private readonly store: Store,
    @Inject(KnownPools) private readonly pools: KnownPools,
    @Inject(BucketStorages) private readonly storages: BucketStorages,
    @Inject(ExportFiles) private readonly files: ExportFiles,
    @Log private readonly log: Log,
  ) {}

  start(): void {
    const sweep = (): void => this.sweepInBackground();
    this.unwatch = this.store.watch(({ changes }) => void (changes.some(({ table }) => table === 'storage_buckets') && sweep()), {
      onGap: sweep,
    });
    sweep();
  }

  async stop(): Promise<void> {
    this.unwatch?.();
    await this.running;
  }

  private sweepInBackground(): void {
    for (const pool of this.pools.byName().keys()) {
      if (!this.storages.hasGateway(pool)) continue;
      this.running = this.running
        .then(() => this.files.use(() => this.sweep(pool)))
        .catch((error: unknown) => this.log.error({ err: error, pool }, 'could not remove the backups of deleted buckets'));
    }
  }

  private async sweep(pool: string): Promise<void> {
    for (const place of await this.files.placesIn(`buckets/${pool}`)) {
      const buckets = this.store.readNow((view) => listBuckets(view, { pool }));
      if (!buckets.some((bucket) => bucketPlace(bucket) === place)) await this.files.removeAll(place);
    }
  }
}
