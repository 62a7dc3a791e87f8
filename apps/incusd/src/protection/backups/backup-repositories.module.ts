import { Module } from '@nestjs/common';
import { InstancesModule } from '../../instances/instances.module.js';
import { BackupJobsController } from './backup-jobs.controller.js';
import { BackupRepositoriesController } from './backup-repositories.controller.js';
import { BackupRepositoriesService } from './backup-repositories.service.js';
import { BackupScheduler } from './backup-scheduler.js';
import { BackupCatalog } from './core/backup-catalog.js';
import { ResticRunner } from './core/restic-runner.js';
import { JobRunner } from './job-runner.js';
import { JobClaims } from './jobs/job-claims.js';
import { JobWarnings } from './jobs/job-warnings.js';
import { BackupMaker } from './making/backup-maker.js';
import { DiskBackups } from './making/disk-backups.js';
import { FileBackups } from './making/file-backups.js';
import { SubjectDescriptions } from './making/subject-descriptions.js';
import { SubjectHolds } from './making/subject-holds.js';
import { OwnJobs } from './jobs/own-jobs.js';
import { MemberChores } from './member-chores.js';
import { RepositoryBackupsController } from './repository-backups.controller.js';
import { RepositoryBackupsService } from './repository-backups.service.js';
import { BackupRestores } from './restoring/backup-restores.js';
import { TrialRestores } from './restoring/trial-restores.js';
import { MemberSettings } from './server/member-settings.js';
import { RecoveryController } from './server/recovery.controller.js';
import { RecoveryService } from './server/recovery.service.js';
import { RecoveryStager } from './server/recovery-stager.js';
import { ServerBackups } from './server/server-backups.js';
import { Successor } from './server/successor.js';
import { RepositoryPruner } from './upkeep/repository-pruner.js';
import { RepositoryVerifier } from './upkeep/repository-verifier.js';
import { SourceChecks } from './upkeep/source-checks.js';
import { OperationsModule } from '../../core/operations/operations.module.js';
import { ClockOf, clock } from '../../core/clock.js';
import { BackupDeletions } from './upkeep/backup-deletions.js';
import { BackupProtections } from './upkeep/backup-protections.js';
import { BootChecks } from './restoring/boot-checks.js';
import { InPlaceRestores } from './restoring/in-place-restores.js';
import { JobWork } from './job-work.js';
import { RepositoryUpkeep } from './upkeep/repository-upkeep.js';
import { RestoreOutlook } from './restore-outlook.js';
import { ScratchInstances } from './restoring/scratch-instances.js';
import { SetBackups } from './making/set-backups.js';
import { BucketsModule } from '../../storage/buckets/buckets.module.js';
import { BucketBackups } from './making/bucket-backups.js';
import { BucketRestores } from './restoring/bucket-restores.js';
import { DrillWorkflow } from './restoring/drill-workflow.js';
import { RestoreWorkflow } from './restoring/restore-workflow.js';
import { DrillSandboxes } from './restoring/drill-sandboxes.js';
import { DrillSpace } from './restoring/drill-space.js';
import { InPlaceWriter } from './restoring/in-place-writer.js';
import { RestoreChecks } from './restoring/restore-checks.js';
import { ImagesModule } from '../../instances/images/images.module.js';
import { PublishModule } from '../../instances/publish/publish.module.js';
import { HostMembers } from './making/host-members.js';
import { ImageBackups } from './making/image-backups.js';
import { ImageRestores } from './restoring/image-restores.js';
import { BackupFilesController } from './backup-files.controller.js';
import { RepositoryDisks } from './core/repository-disks.js';
import { FileRestores } from './restoring/file-restores.js';

@Module({
  imports: [BucketsModule, ImagesModule, InstancesModule, OperationsModule, PublishModule],
  controllers: [BackupFilesController, BackupJobsController, BackupRepositoriesController, RecoveryController, RepositoryBackupsController],
  providers: [
    BackupCatalog,
    BackupDeletions,
    BackupMaker,
    BackupProtections,
    BackupRepositoriesService,
    BackupRestores,
    FileRestores,
    BackupScheduler,
    BootChecks,
    BucketBackups,
    BucketRestores,
    DiskBackups,
    FileBackups,
    HostMembers,
    ImageBackups,
    ImageRestores,
    InPlaceRestores,
    JobClaims,
    JobRunner,
    JobWarnings,
    JobWork,
    MemberChores,
    OwnJobs,
    MemberSettings,
    RecoveryService,
    RecoveryStager,
    RepositoryBackupsService,
    RepositoryDisks,
    RepositoryPruner,
    RepositoryUpkeep,
    RepositoryVerifier,
    ResticRunner,
    RestoreOutlook,
    ScratchInstances,
    DrillSandboxes,
    DrillSpace,
    DrillWorkflow,
    InPlaceWriter,
    RestoreChecks,
    RestoreWorkflow,
    ServerBackups,
    SetBackups,
    SourceChecks,
    SubjectDescriptions,
    SubjectHolds,
    Successor,
    TrialRestores,
    { provide: ClockOf.token, useValue: clock },
  ],
  exports: [BackupCatalog, BackupRestores, ImageRestores, RepositoryDisks, RestoreOutlook],
})
export class BackupRepositoriesModule {}
