import { Inject, Injectable } from '@nestjs/common';
import { Fault } from '@incus/base/fault.js';
import { KeyedTurns } from '@incus/base/keyed-turns.js';
import type { LocalStore, NotedIntent } from '@incus/db/local/local-store.js';
import type { BucketName } from '@incus/db/repositories/storage/storage-buckets.repository.js';
import { Log } from '../../log.js';
import { KnownPools } from '../../storage/pools/known-pools.js';
import { Retries } from '../../storage/core/retries.js';
import { LocalStoreOf } from '../../store.port.js';
import { type GatewayIntent, GatewaySettlement } from './gateway-settlement.js';

const INTENT = 'gateway-bucket';

const keyOf = ({ pool, project, name }: BucketName): string => `${pool}/${project}/${name}`;
const isUnavailable = (error: unknown): boolean =>
  error instanceof Fault && (error.kind === 'unavailable' || error.kind === 'unknown-outcome');

/**
 * Notes each change of a gateway in `local.db`, until the gateway agrees with the rows again. While the gateway does not answer, this is
 * retried in the background. So neither the start of the daemon nor a failed request waits for it.
 */
@Injectable()
export class GatewayIntents {
  private readonly turns = new KeyedTurns();
  private readonly retries = new Retries<string>((bucket, error) =>
    this.log.warn({ err: error, bucket }, 'could not clean up a bucket in the gateway; retrying'),
  );

  constructor(
    @LocalStoreOf private readonly local: LocalStore,
    @Inject(KnownPools) private readonly pools: KnownPools,
    @Inject(GatewaySettlement) private readonly settlement: GatewaySettlement,
    @Log private readonly log: Log,
  ) {}

  start(): void {
    for (const noted of this.notes()) {
      // Without the pool, a missing row proves nothing: this server may have left the cluster that has the bucket.
      if (this.pools.byName().has(noted.pool)) this.settleLater(noted);
      else this.local.clearVolumeIntent(noted, noted);
    }
  }

  /** A running attempt ends when the storage driver stops. */
  stop(): void {
    void this.retries.stop();
  }

  inTurn<T>(bucket: BucketName, work: () => Promise<T>): Promise<T> {
    return this.turns.run(keyOf(bucket), async () => {
      await this.settle(bucket);
      return work();
    });
  }

  /** Call it in turn. @param steps Change the gateway, and then the rows. */
  async run(bucket: BucketName, intent: GatewayIntent, steps: () => Promise<void>): Promise<void> {
    const { pool, project, name } = bucket;
    this.local.noteVolumeIntent({ pool, project, name, type: INTENT }, { value: JSON.stringify(intent) });
    try {
      await steps();
    } catch (error) {
      if (isUnavailable(error)) this.settleLater(bucket);
      else await this.settle(bucket).catch(() => this.settleLater(bucket));
      throw error;
    }
    await this.settle(bucket).catch((error: unknown) => {
      this.settleLater(bucket);
      throw error;
    });
  }

  private settleLater(bucket: BucketName): void {
    void this.retries.run(keyOf(bucket), () => this.inTurn(bucket, () => Promise.resolve()));
  }

  private async settle(bucket: BucketName): Promise<void> {
    const noted = this.notes().find((one) => keyOf(one) === keyOf(bucket));
    if (noted === undefined) return;
    try {
      await this.settlement.settle(noted, JSON.parse(noted.value) as GatewayIntent);
    } catch (error) {
      // The bucket is gone or foreign, and a retry would not change that.
      if (!(error instanceof Fault && (error.kind === 'conflict' || error.kind === 'not-found'))) throw error;
      this.log.warn({ err: error, bucket: keyOf(bucket) }, 'left a bucket in the gateway as it is');
    }
    this.local.clearVolumeIntent(noted, noted);
  }

  private notes(): NotedIntent[] {
    return this.local.volumeIntents().filter(({ type }) => type === INTENT);
  }
}
