import { Inject, Injectable } from '@nestjs/common';
import type { Undo } from '@incus/base/undo.js';
import type { NotedIntent } from '@incus/db/local/local-store.js';
import { type BucketName, findBucket } from '@incus/db/repositories/storage-buckets.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { type ThisMember, ThisMemberOf } from '../../member/this-member.js';
import { StoreOf } from '../../store.port.js';
import { BackupFiles } from '../../volumes/backups/backup-files.js';
import { IntentLog } from '../../volumes/intent-log.js';
import { KeyedTurns } from '../../volumes/keyed-turns.js';
import { bucketPlace } from './bucket-names.js';
import { LocalBuckets } from './local-buckets.js';

const INTENT = 'bucket';

const intentOf = ({ pool, project, name }: BucketName) => ({ pool, project, name, type: INTENT });

/** Serializes the changes of each bucket, and keeps its data and its row in agreement. After a crash, data without a row is removed. */
@Injectable()
export class BucketChanges {
  private readonly turns = new KeyedTurns();

  constructor(
    @StoreOf private readonly store: Store,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @Inject(IntentLog) private readonly intents: IntentLog,
    @Inject(LocalBuckets) private readonly local: LocalBuckets,
    @Inject(BackupFiles) private readonly backups: BackupFiles,
  ) {}

  start(): Promise<void> {
    return this.recover(() => true);
  }

  /** First completes what an earlier failure has left, so that no restart is needed. */
  inTurn<T>({ pool, project, name }: BucketName, work: () => Promise<T>): Promise<T> {
    return this.turns.run(`${pool}/${project}/${name}`, async () => {
      await this.recover((noted) => noted.pool === pool && noted.project === project && noted.name === name);
      return work();
    });
  }

  /** @param work Inserts the row last. */
  creation(bucket: BucketName, work: (undo: Undo) => Promise<void>): Promise<void> {
    return this.intents.run(intentOf(bucket), {}, work);
  }

  /** Deletes the row, and then the data. */
  removal(bucket: BucketName, deleteRow: () => Promise<void>): Promise<void> {
    return this.intents.run(intentOf(bucket), {}, deleteRow, () => this.removeData(bucket));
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
