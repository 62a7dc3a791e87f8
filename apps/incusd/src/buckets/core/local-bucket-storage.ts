import { Inject, Injectable } from '@nestjs/common';
import { Undo } from '@incus/base/undo.js';
import { KeyedTurns } from '@incus/base/keyed-turns.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import type { NotedIntent } from '@incus/db/local/local-store.js';
import { type BucketName, type BucketRecord, findBucket } from '@incus/db/repositories/storage/storage-buckets.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { type ThisMember, ThisMemberOf } from '../../member/this-member.js';
import { PoolMounts } from '../../storage/pools/pool-mounts.js';
import { StoreOf } from '../../store.port.js';
import { ExportFiles } from '../../storage/exports/export-files.js';
import { IntentLog } from '../../storage/core/intent-log.js';
import { bucketPlace, bucketRef } from './bucket-names.js';
import type { BucketContent, BucketSpec, BucketStorage, Commit, KeyChange } from './bucket-storage.js';
import { LocalBuckets } from './local-buckets.js';

const INTENT = 'bucket';

const intentOf = ({ pool, project, name }: BucketName) => ({ pool, project, name, type: INTENT });

/** The buckets of this member. The data is created before the row and removed after it. After a crash, data without a row is removed. */
@Injectable()
export class LocalBucketStorage implements BucketStorage {
  private readonly turns = new KeyedTurns();

  constructor(
    @StoreOf private readonly store: Store,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @Inject(IntentLog) private readonly intents: IntentLog,
    @Inject(PoolMounts) private readonly mounts: PoolMounts,
    @Inject(LocalBuckets) private readonly local: LocalBuckets,
    @Inject(ExportFiles) private readonly backups: ExportFiles,
  ) {}

  start(): Promise<void> {
    return this.recover(() => true);
  }

  validate({ pool, name, config }: Omit<BucketSpec, 'project'>): void {
    this.mounts.usable(pool).driver.volumes.validate('bucket', config, name);
  }

  inTurn<T>({ pool, project, name }: BucketName, work: () => Promise<T>): Promise<T> {
    return this.turns.run(`${pool}/${project}/${name}`, async () => {
      await this.recover((noted) => noted.pool === pool && noted.project === project && noted.name === name);
      return work();
    });
  }

  async create(
    bucket: BucketSpec,
    { keys, objects }: BucketContent,
    signal: AbortSignal,
    insertRows: Parameters<BucketStorage['create']>[3],
  ): Promise<void> {
    await this.local.requireFree(bucket);
    await this.intents.run(intentOf(bucket), {}, async (undo) => {
      await this.local.create(bucket, objects, undo, signal);
      await insertRows(keys);
    });
  }

  update(bucket: BucketRecord, config: ConfigMap, commit: Commit): Promise<void> {
    return Undo.run(async (undo) => {
      await this.local.update(bucket, config, undo);
      await commit();
    });
  }

  async remove(bucket: BucketRecord, commit: Commit): Promise<void> {
    const { driver, spec } = this.mounts.usable(bucket.pool);
    await driver.volumes.checkForeignObjects(spec, bucketRef(bucket), { action: 'delete', storedSnapshots: new Set() });
    await this.intents.run(intentOf(bucket), {}, commit, () => this.removeData(bucket));
  }

  /** The S3 listener reads the keys for each request, so a change is in effect when it is committed. */
  changeKey(_bucket: BucketRecord, _change: KeyChange, commit: Commit): Promise<void> {
    return commit();
  }

  read(bucket: BucketRecord, signal: AbortSignal, work: Parameters<BucketStorage['read']>[2]): Promise<void> {
    return this.local.read(bucket, signal, work);
  }

  private recover(concerns: (noted: NotedIntent) => boolean): Promise<void> {
    return this.intents.recover(
      (noted) => noted.type === INTENT && concerns(noted),
      async (noted) => {
        if ((await this.store.read((view) => findBucket(view, this.thisMember.id, noted))) === undefined) await this.removeData(noted);
      },
    );
  }

  private async removeData(bucket: BucketName): Promise<void> {
    await this.local.remove(bucket);
    await this.backups.use(() => this.backups.removeAll(bucketPlace(bucket)));
  }
}
