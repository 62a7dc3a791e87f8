import { Inject, Injectable } from '@nestjs/common';
import type { BucketName } from '@incus/db/repositories/storage/storage-bucket-rows.js';
import { OrderedLocks } from '../../../core/changes/ordered-locks.js';
import { bucketSubject } from '../../../core/changes/records.js';
import { Recovery } from '../../../core/changes/recovery.js';

/** Serializes the changes of a bucket. Taking a lock recovers the bucket's pending changes. */
@Injectable()
export class BucketLocks {
  private readonly locks = new OrderedLocks('bucket');

  constructor(@Inject(Recovery) private readonly recovery: Recovery) {}

  run<T>(bucket: BucketName, work: () => Promise<T>): Promise<T> {
    return this.forRecovery(bucket, () => this.recovery.beforeUse(bucketSubject(bucket)).then(work));
  }

  forRecovery<T>(bucket: BucketName, work: () => Promise<T>): Promise<T> {
    return this.locks.run(bucketSubject(bucket), work);
  }
}
