import { Global, Module } from '@nestjs/common';
import { ClockOf, systemClock } from '../clock.js';
import { OperationsModule } from '../operations/operations.module.js';
import { BackupFiles } from './backups/backup-files.js';
import { BackupSweeper } from './backups/backup-sweeper.js';
import { Backups } from './backups/backups.js';
import { StreamedBackups } from './backups/streamed-backups.js';
import { Uploads } from './backups/uploads.js';
import { DaemonFolders } from './daemon-folders.js';
import { IntentLog } from './intent-log.js';
import { Migrations } from './migration/migrations.js';
import { SnapshotScheduler } from './snapshots/snapshot-scheduler.js';
import { SnapshotSweeper } from './snapshots/snapshot-sweeper.js';
import { Snapshots } from './snapshots/snapshots.js';

const shared = [
  DaemonFolders,
  IntentLog,
  BackupFiles,
  Backups,
  StreamedBackups,
  BackupSweeper,
  Uploads,
  Snapshots,
  SnapshotSweeper,
  SnapshotScheduler,
  Migrations,
];

/** Shared by instances and custom volumes. Global: both need all of it. */
@Global()
@Module({
  imports: [OperationsModule],
  providers: [...shared, { provide: ClockOf.token, useValue: systemClock }],
  exports: shared,
})
export class VolumesModule {}
