import { Module } from '@nestjs/common';
import { BucketExportKind } from './exports/bucket-export-kind.js';
import { BucketExportsController } from './exports/bucket-exports.controller.js';
import { BucketExportsService } from './exports/bucket-exports.service.js';
import { BucketImportService } from './exports/bucket-import.service.js';
import { GatewayExportSweeper } from './exports/gateway-export-sweeper.js';
import { BucketKeysController } from './bucket-keys.controller.js';
import { BucketKeysService } from './bucket-keys.service.js';
import { BucketCreation } from './core/bucket-creation.js';
import { BucketStorages } from './core/bucket-storages.js';
import { GatewayBucketStorage } from './core/gateway-bucket-storage.js';
import { GatewayRecovery } from './core/gateway-recovery.js';
import { LocalBucketStorage } from './core/local-bucket-storage.js';
import { LocalBuckets } from './core/local-buckets.js';
import { OpenBuckets } from './core/open-buckets.js';
import { S3Listener } from './s3/s3-listener.js';
import { LocalSetup } from './s3/local-setup.js';
import { StorageBucketsController } from './storage-buckets.controller.js';
import { StorageBucketsService } from './storage-buckets.service.js';
import { BucketLocks } from './core/bucket-locks.js';
import { BucketMovesController } from './bucket-moves.controller.js';
import { BucketMoves } from './bucket-moves.js';

@Module({
  controllers: [StorageBucketsController, BucketKeysController, BucketExportsController, BucketMovesController],
  providers: [
    OpenBuckets,
    LocalBuckets,
    LocalBucketStorage,
    GatewayRecovery,
    BucketLocks,
    GatewayBucketStorage,
    BucketStorages,
    BucketCreation,
    LocalSetup,
    S3Listener,
    StorageBucketsService,
    BucketKeysService,
    BucketExportKind,
    BucketExportsService,
    BucketImportService,
    GatewayExportSweeper,
    BucketMoves,
  ],
  exports: [S3Listener, BucketExportKind, BucketImportService, BucketMoves],
})
export class BucketsModule {}
