import type { Readable } from 'node:stream';
import { Inject, Injectable } from '@nestjs/common';
import { readBucketBackupIndex } from '@incus/drivers/image/backup/backup-unpack.js';
import type { Caller } from '../../access/caller.js';
import type { Operation } from '../../operations/operation.js';
import { PoolMounts } from '../../storage/pool-mounts.js';
import { Uploads } from '../../volumes/backups/uploads.js';
import { knownConfig } from '../../volumes/known-config.js';
import { completedKey } from '../core/bucket-checks.js';
import { BucketCreation } from '../core/bucket-creation.js';
import type { NamedBucket } from '../core/bucket-names.js';
import { archivedObjects } from './bucket-archive.js';
import { bucketOperation } from './bucket-backups.service.js';

/** Creates buckets from uploaded backups, with the keys that they had. */
@Injectable()
export class BucketImportService {
  constructor(
    @Inject(PoolMounts) private readonly mounts: PoolMounts,
    @Inject(BucketCreation) private readonly creation: BucketCreation,
    @Inject(Uploads) private readonly uploads: Uploads,
  ) {}

  /** @param name Empty: as in the backup. */
  async begin(caller: Caller, { pool, name }: NamedBucket, body: Readable): Promise<Operation> {
    this.creation.requirePool(pool);
    return this.uploads.receive(caller, body, async (file) => {
      const backup = await readBucketBackupIndex(file, caller.signal);
      const config = knownConfig(this.mounts.usable(pool).driver, { type: 'bucket', name: '' }, backup.config);
      const bucket = await this.creation.plan(caller, pool, { name: name || backup.name, description: backup.description, config });
      const keys = backup.keys.map(completedKey);
      return {
        ...bucketOperation(caller, bucket),
        description: 'Restoring bucket backup',
        failure: 'Create bucket from backup',
        cancellable: true,
        run: (signal) => this.creation.create(caller, bucket, { keys, objects: archivedObjects(file, signal) }, signal),
      };
    });
  }
}
