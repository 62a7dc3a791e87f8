import { Module } from '@nestjs/common';
import { BucketBackupKind } from './backups/bucket-backup-kind.js';
import { BucketBackupsController } from './backups/bucket-backups.controller.js';
import { BucketBackupsService } from './backups/bucket-backups.service.js';
import { BucketImportService } from './backups/bucket-import.service.js';
import { GatewayBackupSweeper } from './backups/gateway-backup-sweeper.js';
import { BucketKeysController } from './bucket-keys.controller.js';
import { BucketKeysService } from './bucket-keys.service.js';
import { BucketCreation } from './core/bucket-creation.js';
import { BucketStorages } from './core/bucket-storages.js';
import { GatewayBucketStorage } from './core/gateway-bucket-storage.js';
import { GatewayIntents } from './core/gateway-intents.js';
import { GatewaySettlement } from './core/gateway-settlement.js';
import { LocalBucketStorage } from './core/local-bucket-storage.js';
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
    LocalBucketStorage,
    GatewaySettlement,
    GatewayIntents,
    GatewayBucketStorage,
    BucketStorages,
    BucketCreation,
    S3Requests,
    S3Listener,
    StorageBucketsService,
    BucketKeysService,
    BucketBackupKind,
    BucketBackupsService,
    BucketImportService,
    GatewayBackupSweeper,
  ],
  exports: [S3Listener],
})
export class BucketsModule {}
