import { Global, Module } from '@nestjs/common';
import { OperationsModule } from '../core/operations/operations.module.js';
import { ExportFiles } from './exports/export-files.js';
import { ExportRecovery } from './exports/export-recovery.js';
import { ExportSweeper } from './exports/export-sweeper.js';
import { Exports } from './exports/exports.js';
import { StreamedExports } from './exports/streamed-exports.js';
import { Uploads } from './exports/uploads.js';
import { DaemonFolders } from './core/daemon-folders.js';
import { Migrations } from './migration/migrations.js';
import { SnapshotScheduler } from './snapshots/snapshot-scheduler.js';
import { Snapshots } from './snapshots/snapshots.js';
import { DiskClaims } from './core/disk-claims.js';

const shared = [
  DaemonFolders,
  DiskClaims,
  ExportFiles,
  Exports,
  StreamedExports,
  ExportRecovery,
  ExportSweeper,
  Uploads,
  Snapshots,
  SnapshotScheduler,
  Migrations,
];

/** Shared by instances and custom volumes. Global: both need all of it. */
@Global()
@Module({
  imports: [OperationsModule],
  providers: shared,
  exports: shared,
})
export class StorageCoreModule {}
