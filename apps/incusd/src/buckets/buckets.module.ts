import { Module } from '@nestjs/common';
import { BucketBackupKind } from './backups/bucket-backup-kind.js';
import { BucketBackupsController } from './backups/bucket-backups.controller.js';
import { BucketBackupsService } from './backups/bucket-backups.service.js';
import { BucketImportService } from './backups/bucket-import.service.js';
import { BucketKeysController } from './bucket-keys.controller.js';
import { BucketKeysService } from './bucket-keys.service.js';
import { BucketChanges } from './core/bucket-changes.js';
import { BucketCreation } from './core/bucket-creation.js';
import { LocalBuckets } from './core/local-buckets.js';
import { OpenBuckets } from './core/open-buckets.js';
import { S3Listener } from './s3/s3-listener.js';
import { S3Requests } from './s3/s3-requests.js';
import { StorageBucketsController } from './storage-buckets.controller.js';
import { StorageBucketsService } from './storage-buckets.service.js';

@Module({
  controllers: [StorageBucketsController, BucketKeysController, BucketBackupsController],
  providers: [
    OpenBuckets,
    LocalBuckets,
    BucketChanges,
    BucketCreation,
    S3Requests,
    S3Listener,
    StorageBucketsService,
    BucketKeysService,
    BucketBackupKind,
    BucketBackupsService,
    BucketImportService,
  ],
  exports: [S3Listener],
})
export class BucketsModule {}
