import { Inject, Injectable } from '@nestjs/common';
import { Undo } from '@incus/base/undo.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { type BucketName, type BucketRecord, findBucket } from '@incus/db/repositories/storage/storage-buckets.repository.js';
import { type ThisMember, ThisMemberOf } from '../../../core/member/this-member.js';
import { PoolMounts } from '../../pools/pool-mounts.js';
import { ExportFiles } from '../../exports/export-files.js';
import { bucketPlace, bucketRef } from './bucket-names.js';
import type { BucketContent, BucketSpec, BucketStorage, Commit, KeyChange } from './bucket-storage.js';
import { LocalBuckets } from './local-buckets.js';
import { ChangeRunner } from '../../../core/changes/change-runner.js';
import type { RecordHandler } from '../../../core/changes/record-handler.js';
import { BucketLocks } from './bucket-locks.js';
import { bucketSubject } from '../../../core/changes/records.js';

/** The buckets of this member. The data is created before the row and removed after it. After a crash, data without a row is removed. */
@Injectable()
export class LocalBucketStorage implements BucketStorage {
  constructor(
    @ThisMemberOf private readonly thisMember: ThisMember,
    @Inject(ChangeRunner) private readonly changes: ChangeRunner,
    @Inject(BucketLocks) private readonly locks: BucketLocks,
    @Inject(PoolMounts) private readonly mounts: PoolMounts,
    @Inject(LocalBuckets) private readonly local: LocalBuckets,
    @Inject(ExportFiles) private readonly backups: ExportFiles,
  ) {}

  readonly handler: RecordHandler<'bucket-creation'> = {
    isCommitted: (view, { bucket }) => findBucket(view, this.thisMember.id, bucket) !== undefined,
    undo: ({ bucket }) => this.removeData(bucket),
    blocksUse: () => true,
    lock: ({ bucket }, work) => this.locks.forRecovery(bucket, work),
  };

  validate({ pool, name, config }: Omit<BucketSpec, 'project'>): void {
    this.mounts.usable(pool).driver.volumes.validate('bucket', config, name);
  }

  locked<T>(bucket: BucketName, work: () => Promise<T>): Promise<T> {
    return this.locks.run(bucket, work);
  }

  /** As {@link locked}, for both ends of a move. */
  lockedBoth<T>(one: BucketName, other: BucketName, work: () => Promise<T>): Promise<T> {
    const [first, second] = bucketSubject(one) < bucketSubject(other) ? [one, other] : [other, one];
    return this.locked(first, () => this.locked(second, work));
  }

  /** Call it while holding both locks. The bucket refuses requests from before the copy until the commit, so no write is lost. */
  async move(bucket: BucketRecord, pool: string, signal: AbortSignal, commit: Commit): Promise<void> {
    const moved = { ...bucket, pool };
    this.validate(moved);
    await this.local.requireFree(moved);
    const { driver, spec } = this.mounts.usable(bucket.pool);
    await driver.volumes.checkForeignObjects(spec, bucketRef(bucket), { action: 'delete', storedSnapshots: new Set() });
    await this.local.readAlone(bucket, signal, (objects) => {
      const apply = (undo: Undo): Promise<void> => this.local.create(moved, objects, undo, signal);
      const steps = [
        { records: [{ kind: 'bucket-creation', bucket: moved }], apply },
        { removes: [{ kind: 'bucket-creation', bucket }] },
      ] as const;
      return this.changes.run(steps, () => commit());
    });
    await this.local.syncSetup();
  }

  async create(
    bucket: BucketSpec,
    { keys, objects }: BucketContent,
    signal: AbortSignal,
    insertRows: Parameters<BucketStorage['create']>[3],
  ): Promise<void> {
    await this.local.requireFree(bucket);
    const apply = (undo: Undo): Promise<void> => this.local.create(bucket, objects, undo, signal);
    await this.changes.run([{ records: [{ kind: 'bucket-creation', bucket }], apply }], () => insertRows(keys));
    await this.local.syncSetup();
  }

  async update(bucket: BucketRecord, config: ConfigMap, commit: Commit): Promise<void> {
    await Undo.run(async (undo) => {
      await this.local.update(bucket, config, undo);
      await commit();
    });
    await this.local.syncSetup();
  }

  async remove(bucket: BucketRecord, commit: Commit): Promise<void> {
    const { driver, spec } = this.mounts.usable(bucket.pool);
    await driver.volumes.checkForeignObjects(spec, bucketRef(bucket), { action: 'delete', storedSnapshots: new Set() });
    await this.changes.run([{ removes: [{ kind: 'bucket-creation', bucket }] }], () => commit());
  }

  async changeKey(_bucket: BucketRecord, _change: KeyChange, commit: Commit): Promise<void> {
    await commit();
    await this.local.syncSetup();
  }

  read(bucket: BucketRecord, signal: AbortSignal, work: Parameters<BucketStorage['read']>[2], atInstant?: boolean): Promise<void> {
    return this.local.read(bucket, signal, work, atInstant);
  }

  private async removeData(bucket: BucketName): Promise<void> {
    await this.local.remove(bucket);
    await this.backups.use(() => this.backups.removeAll(bucketPlace(bucket)));
  }
}
