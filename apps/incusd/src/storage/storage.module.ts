import { Global, Module } from '@nestjs/common';
import { CEPHFS } from '@incus/drivers/storage/cephfs/cephfs.driver.js';
import { FakeStorageDriver } from '@incus/drivers/storage/fake/fake.driver.js';
import { loadStorageDrivers } from '@incus/drivers/storage/registry.js';
import { clock } from '../core/clock.js';
import { Settings } from '../core/config/settings.js';
import { UnpackedImages } from './core/unpacked-images.port.js';
import { Log } from '../core/log.js';
import { OperationsModule } from '../core/operations/operations.module.js';
import { PeerReconcilers } from '../core/member/peer-reconcilers.js';
import { VolumeCreationController } from './custom-volumes/volume-creation.controller.js';
import { DaemonStorageTargets } from './daemon-storage/daemon-storage-targets.js';
import { ClusteredPools } from './pools/clustered-pools.service.js';
import { DaemonStorageService } from './daemon-storage/daemon-storage.service.js';
import { DaemonVolumes } from './custom-volumes/daemon-storage-volumes.js';
import { HeldVolumes } from './custom-volumes/held-volumes.js';
import { InstanceLinks } from './instance-volumes/instance-links.js';
import { InstanceRelinks } from './instance-volumes/instance-relinks.service.js';
import { InstanceVolumeSnapshots } from './instance-volumes/instance-volume-snapshots.port.js';
import { InstanceVolumeSnapshotsService } from './instance-volumes/instance-volume-snapshots.service.js';
import { InstanceVolumeTransfers } from './instance-volumes/instance-volume-transfers.port.js';
import { InstanceVolumeTransfersService } from './instance-volumes/instance-volume-transfers.service.js';
import { InstanceVolumes } from './instance-volumes/instance-volumes.port.js';
import { InstanceVolumesService } from './instance-volumes/instance-volumes.service.js';
import { Patches } from './pools/patches.js';
import { PoolsReconciler } from './pools/pools.reconciler.js';
import { DeviceNodeGuard } from './pools/device-node-guard.js';
import { KnownPools } from './pools/known-pools.js';
import { PoolLeftovers } from './pools/pool-leftovers.js';
import { PoolMounts } from './pools/pool-mounts.js';
import { StorageDrivers, StorageDriversOf } from './pools/storage-drivers.js';
import { StorageFacts } from './pools/storage-facts.port.js';
import { StorageFactsService } from './pools/storage-facts.service.js';
import { StoragePoolsController } from './pools/storage-pools.controller.js';
import { StoragePoolsService } from './pools/storage-pools.service.js';
import { StorageVolumesController } from './custom-volumes/storage-volumes.controller.js';
import { FullVolumesService } from './volume-listing/full-volumes.service.js';
import { StorageVolumesService } from './custom-volumes/storage-volumes.service.js';
import { UnpackedImagesService } from './pools/unpacked-images.service.js';
import { VolumeSnapshotKind } from './volume-snapshots/volume-snapshot-kind.js';
import { VolumeSnapshotsController } from './volume-snapshots/volume-snapshots.controller.js';
import { VolumeSnapshotsService } from './volume-snapshots/volume-snapshots.service.js';
import { VolumeExportKind } from './volume-exports/volume-export-kind.js';
import { VolumeExportsController } from './volume-exports/volume-exports.controller.js';
import { VolumeExportsService } from './volume-exports/volume-exports.service.js';
import { VolumeImportService } from './volume-exports/volume-import.service.js';
import { VolumeCopyService } from './volume-copies/volume-copy.service.js';
import { VolumeSinkService } from './volume-migration/volume-sink.service.js';
import { VolumeSourceService } from './volume-migration/volume-source.service.js';
import { VolumeFilesController } from './volume-files/volume-files.controller.js';
import { VolumeFiles } from './volume-files/volume-files.js';
import { VolumeMovePlanner } from './volume-copies/volume-move-planner.js';
import { VolumeMover } from './volume-copies/volume-mover.js';
import { VolumeMoveService } from './volume-copies/volume-move.service.js';
import { VolumeLocks } from './custom-volumes/volume-locks.js';
import { ForeignObjects } from './core/foreign-objects.port.js';
import { ForeignObjectsService } from './pools/foreign-objects.service.js';
import { VolumeRebuildController } from './custom-volumes/volume-rebuild.controller.js';
import { VolumeRebuildService } from './custom-volumes/volume-rebuild.service.js';
import { DependentArchives } from './dependents/dependent-archives.js';
import { DependentArrivals } from './dependents/dependent-arrivals.js';
import { DependentCopies } from './dependents/dependent-copies.js';
import { DependentMoves } from './dependents/dependent-moves.js';
import { ForkCopyRemoval } from './dependents/fork-copy-removal.js';
import { DependentRemoval } from './dependents/dependent-removal.js';
import { DependentRestores } from './dependents/dependent-restores.js';
import { DependentSnapshots } from './dependents/dependent-snapshots.js';
import { DependentLocks } from './dependents/dependent-locks.js';
import { RemoteVolumesReconciler } from './custom-volumes/remote-volumes.reconciler.js';
import { RemoteVolumeCopies } from './volume-migration/remote-volume-copies.js';
import { MemberVolumeCopies } from './volume-migration/member-volume-copies.js';
import { VolumeHandlers } from './custom-volumes/volume-handlers.js';
import { MemberVolumeMoves } from './volume-migration/member-volume-moves.js';
import { VolumeDeparture } from './volume-migration/volume-departure.js';
import { VolumePlanController } from './custom-volumes/volume-plan.controller.js';
import { VolumeReplacements } from './volume-exports/volume-replacements.js';
import { StillReads } from './custom-volumes/still-reads.js';
import { VolumeInstants } from './custom-volumes/volume-instants.js';

export const storageDriversProvider = {
  provide: StorageDriversOf.token,
  inject: [Settings.token, Log.token],
  useFactory: async ({ fake, fakesCephfs, paths }: Settings, log: Log): Promise<StorageDrivers> => {
    if (fake) return new StorageDrivers([new FakeStorageDriver(), ...(fakesCephfs ? [new FakeStorageDriver(CEPHFS)] : [])]);
    const { sidecar } = paths;
    const copier = [sidecar, 'copy'] as const;
    const onProblem = (what: string, error: unknown): void => log.error({ err: error }, what);
    return new StorageDrivers(await loadStorageDrivers({ clock, copier, sidecar, onProblem }));
  },
};

const ports = [
  { provide: InstanceVolumes.token, useExisting: InstanceVolumesService },
  { provide: InstanceVolumeSnapshots.token, useExisting: InstanceVolumeSnapshotsService },
  { provide: InstanceVolumeTransfers.token, useExisting: InstanceVolumeTransfersService },
  { provide: UnpackedImages.token, useExisting: UnpackedImagesService },
  { provide: ForeignObjects.token, useExisting: ForeignObjectsService },
  { provide: StorageFacts.token, useExisting: StorageFactsService },
];

const dependents = [
  DependentArchives,
  DependentArrivals,
  DependentCopies,
  DependentMoves,
  DependentRemoval,
  ForkCopyRemoval,
  DependentRestores,
  DependentSnapshots,
  DependentLocks,
];

/** Global: what the daemon is built on needs facts about its pools, and nearly every feature keeps something in them. */
@Global()
@Module({
  imports: [OperationsModule],
  controllers: [
    StoragePoolsController,
    StorageVolumesController,
    VolumeCreationController,
    VolumeSnapshotsController,
    VolumeExportsController,
    VolumeFilesController,
    VolumeRebuildController,
    VolumePlanController,
  ],
  providers: [
    storageDriversProvider,
    DeviceNodeGuard,
    KnownPools,
    PoolLeftovers,
    PoolMounts,
    PoolsReconciler,
    ClusteredPools,
    PeerReconcilers,
    StoragePoolsService,
    FullVolumesService,
    StorageVolumesService,
    DaemonVolumes,
    DaemonStorageService,
    DaemonStorageTargets,
    VolumeHandlers,
    VolumeInstants,
    StillReads,
    VolumeLocks,
    VolumeCopyService,
    VolumeMovePlanner,
    VolumeMover,
    VolumeMoveService,
    VolumeRebuildService,
    VolumeSourceService,
    VolumeSinkService,
    MemberVolumeCopies,
    MemberVolumeMoves,
    VolumeDeparture,
    RemoteVolumeCopies,
    Patches,
    VolumeExportsService,
    VolumeExportKind,
    VolumeSnapshotKind,
    VolumeFiles,
    VolumeImportService,
    VolumeReplacements,
    VolumeSnapshotsService,
    HeldVolumes,
    RemoteVolumesReconciler,
    InstanceLinks,
    InstanceRelinks,
    InstanceVolumesService,
    InstanceVolumeSnapshotsService,
    InstanceVolumeTransfersService,
    UnpackedImagesService,
    ForeignObjectsService,
    StorageFactsService,
    ...dependents,
    ...ports,
  ],
  exports: [
    storageDriversProvider,
    ClusteredPools,
    InstanceRelinks,
    StoragePoolsService,
    StorageVolumesService,
    VolumeExportKind,
    VolumeSnapshotKind,
    VolumeFiles,
    VolumeImportService,
    VolumeReplacements,
    VolumeHandlers,
    VolumeSnapshotsService,
    VolumeInstants,
    VolumeLocks,
    HeldVolumes,
    RemoteVolumesReconciler,
    KnownPools,
    PoolMounts,
    PoolsReconciler,
    DaemonStorageService,
    DaemonVolumes,
    ...dependents,
    ...ports,
  ],
})
export class StorageModule {}
