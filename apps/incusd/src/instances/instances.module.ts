import { Inject, Module } from '@nestjs/common';
import { NetworkAclsModule } from '../networks/acls/network-acls.module.js';
import { NetworkAclsService } from '../networks/acls/network-acls.service.js';
import { DescriptionWriter } from './exports/description-writer.js';
import { BulkPower } from './lifecycle/bulk-power.js';
import { GuestStates } from './listing/guest-states.js';
import { InstanceSummariesController } from './listing/instance-summaries.controller.js';
import { InstanceSummaries } from './listing/instance-summaries.service.js';
import { InstanceDevices } from './devices/instance-devices.js';
import { InstanceDeleteController } from './instance-delete.controller.js';
import { ForcedDeletes } from './update/forced-deletes.js';
import { CpusController } from './placement/cpus.controller.js';
import { RecoveredInstances } from './recover/recovered-instances.js';
import { InstanceDeleteService } from './update/instance-delete.service.js';
import { InstanceRenameService } from './update/instance-rename.service.js';
import { InstanceUpdateService } from './update/instance-update.service.js';
import { LiveUpdate } from './update/live-update.service.js';
import { DriversModule } from './drivers/drivers.module.js';
import { ImagesModule } from './images/images.module.js';
import { NetworksModule } from '../networks/networks.module.js';
import { OperationsModule } from '../core/operations/operations.module.js';
import { ProfileUsers } from './core/profile-users.port.js';
import { StorageModule } from '../storage/storage.module.js';
import { PortNatReconciler } from './update/port-nat.reconciler.js';
import { InstanceAclsReconciler } from './update/instance-acls.reconciler.js';
import { GuestImportService } from './imports/guest-import.service.js';
import { GuestPlanner } from './imports/guest-planner.js';
import { GuestWriter } from './imports/guest-writer.js';
import { ImportPlanController } from './imports/import-plan.controller.js';
import { InstanceImportService } from './exports/instance-import.service.js';
import { ImportPlanner } from './exports/import-planner.js';
import { DescriptionKeeper } from './exports/description-keeper.js';
import { InstanceExportsController } from './exports/instance-exports.controller.js';
import { InstanceExportKind } from './exports/instance-export-kind.js';
import { InstanceExportsService } from './exports/instance-exports.service.js';
import { ConsoleController } from './console/console.controller.js';
import { DebugController } from './debug/debug.controller.js';
import { ConsoleService } from './console/console.service.js';
import { ScreenService } from './console/screen.service.js';
import { ClusterCpus } from './placement/cluster-cpus.service.js';
import { ConfigChecks } from './admission/config-checks.js';
import { EphemeralRemover } from './core/ephemeral-remover.port.js';
import { DetachedCommandsController } from './exec/detached-commands.controller.js';
import { DetachedCommandsService } from './exec/detached-commands.service.js';
import { ExecController } from './exec/exec.controller.js';
import { ExecService } from './exec/exec.service.js';
import { BackendReporter } from './health-checks/backend-reporter.js';
import { EndRecorder } from './ends/end-recorder.js';
import { EndedGuests } from './ends/ended-guests.js';
import { FailedEnds } from './ends/failed-ends.js';
import { InstanceEndsController } from './ends/instance-ends.controller.js';
import { HealthMonitor } from './health-checks/health-monitor.js';
import { PolicyRestarts } from './lifecycle/policy-restarts.js';
import { StartRetries } from './lifecycle/start-retries.js';
import { SharedNetworkRestarts } from './lifecycle/shared-network-restarts.js';
import { UnhealthyRestarts } from './lifecycle/unhealthy-restarts.js';
import { InstanceFilesController } from './files/instance-files.controller.js';
import { InstanceFiles } from './files/instance-files.js';
import { GuestEvents } from './guest/guest-events.js';
import { DeviceMonitor } from './update/device-monitor.js';
import { ImageDisks } from './create/image-disks.service.js';
import { MemoryObstacles } from './placement/memory-obstacles.js';
import { StateTransits } from './guest/state-transits.js';
import { MemoryDepartures } from './migration/memory/memory-departures.js';
import { MemoryReception } from './migration/memory/memory-reception.js';
import { TransitEnds } from './migration/memory/transit-ends.js';
import { MoveMemory } from './migration/move/move-memory.js';
import { IdMaps } from './id-maps/id-maps.js';
import { InstanceCopyService } from './migration/copy/instance-copy.service.js';
import { CopyPlanner } from './migration/copy/copy-planner.js';
import { CopyRefresh } from './migration/copy/copy-refresh.service.js';
import { VolumeCopier } from './migration/copy/volume-copier.js';
import { InstanceCreateService } from './create/instance-create.service.js';
import { CreatePlanner } from './create/create-planner.js';
import { NewInstancePlanner } from './create/new-instance-planner.js';
import { NewInstanceWriter } from './create/new-instance-writer.js';
import { RemoteInstancesController } from './remote-instances.controller.js';
import { PoolScan } from './recover/pool-scan.service.js';
import { RecoverController } from './recover/recover.controller.js';
import { RecoverService } from './recover/recover.service.js';
import { RemoteInstances } from './listing/remote-instances.service.js';
import { InstanceMover } from './core/instance-move.port.js';
import { PlacementFacts } from './core/placement-facts.js';
import { PlacementScriptlet } from './placement/placement-scriptlet.js';
import { StartScriptlet } from './lifecycle/start-scriptlet.js';
import { MovePlacement } from './placement/move-placement.js';
import { InstanceCounts } from './placement/instance-counts.js';
import { PlacementClaims } from './placement/placement-claims.js';
import { PlacementClaimsController } from './placement/placement-claims.controller.js';
import { PlacementPlanner } from './placement/placement-planner.js';
import { RequestedInstances } from './placement/requested-instances.js';
import { InstancePlacement } from './placement/instance-placement.service.js';
import { InstancePowerService } from './lifecycle/instance-power.service.js';
import { GuestEndService } from './lifecycle/guest-end.service.js';
import { InstanceFreezeService } from './lifecycle/instance-freeze.service.js';
import { InstanceRestartService } from './lifecycle/instance-restart.service.js';
import { InstanceStartService } from './lifecycle/instance-start.service.js';
import { InstanceStopService } from './lifecycle/instance-stop.service.js';
import { MaintenancePower } from './lifecycle/maintenance-power.service.js';
import { PowerMachine } from './lifecycle/power-machine.js';
import { PowerPlanController } from './lifecycle/power-plan.controller.js';
import { PowerOperations } from './lifecycle/power-operations.service.js';
import { PowerQueue } from './lifecycle/power-queue.js';
import { StopRecords } from './lifecycle/stop-records.js';
import { GuestBoot } from './lifecycle/start/guest-boot.js';
import { HostPreparation } from './lifecycle/start/host-preparation.js';
import { StartChecks } from './lifecycle/start/start-checks.js';
import { StartRecords } from './lifecycle/start/start-records.js';
import { InstanceRecovery } from './startup/instance-recovery.js';
import { DriverReports } from './startup/driver-reports.js';
import { GuestDiscovery } from './startup/guest-discovery.js';
import { BootOrder } from './startup/boot-order.js';
import { InstanceAutostart } from './startup/instance-autostart.js';
import { InstanceRuntime } from './core/instance-runtime.js';
import { InstanceStateController } from './instance-state.controller.js';
import { InstanceAccessController } from './access/instance-access.controller.js';
import { InstanceStateService } from './listing/instance-state.service.js';
import { InstanceTemplates } from './guest/instance-templates.js';
import { InstancesController } from './instances.controller.js';
import { InstanceLists } from './listing/instance-lists.js';
import { InstancesService } from './listing/instances.service.js';
import { LogTrimmer } from './logs/log-trimmer.js';
import { InstanceLogs } from './logs/instance-logs.js';
import { InstanceOutputs } from './logs/instance-outputs.js';
import { OutputController } from './logs/output.controller.js';
import { LogsController } from './logs/logs.controller.js';
import { InstanceMoves } from './migration/move/instance-moves.service.js';
import { InstanceRelocator } from './migration/move/instance-relocator.js';
import { LocalMove } from './migration/move/local-move.js';
import { MoveChecks } from './migration/move/move-checks.js';
import { MoveCleanup } from './migration/move/move-cleanup.js';
import { MoveDeparture } from './migration/move/move-departure.js';
import { MovePlanner } from './migration/move/move-planner.js';
import { MoveRecords } from './migration/move/move-records.js';
import { MoveRestarts } from './migration/move/move-restarts.js';
import { TargetStart } from './migration/move/target-start.js';
import { InstancePostService } from './migration/instance-post.service.js';
import { InstanceRefresh } from './migration/refresh/instance-refresh.service.js';
import { CopyRequests } from './migration/copy/copy-requests.js';
import { RouteHandovers } from './migration/copy/route-handovers.js';
import { MemberCopies } from './migration/copy/member-copies.service.js';
import { InstanceRebuildService } from './rebuild/instance-rebuild.service.js';
import { MigrationSinkService } from './migration/server/migration-sink.service.js';
import { SinkCreation } from './migration/server/sink-creation.js';
import { SinkPlanner } from './migration/server/sink-planner.js';
import { RefreshPlanner } from './migration/refresh/refresh-planner.js';
import { SinkRefresh } from './migration/server/sink-refresh.js';
import { SinkTransfer } from './migration/server/sink-transfer.js';
import { SourceOffers } from './migration/server/source-offers.js';
import { MigrationSourceService } from './migration/server/migration-source.service.js';
import { LiveConnections } from './migration/live/live-connections.js';
import { ServerHandover } from './migration/server/server-handover.service.js';
import { LiveMoves } from './migration/live/live-moves.service.js';
import { IncomingVolumes } from './migration/move/incoming-volumes.js';
import { MoveArrival } from './migration/move/move-arrival.js';
import { MoveRequests } from './migration/move/move-requests.js';
import { MoveReception } from './migration/move/move-reception.service.js';
import { MoveEnds } from './migration/ends/move-ends.js';
import { PendingNames } from './core/pending-names.js';
import { InstanceMetadataController } from './metadata/instance-metadata.controller.js';
import { InstanceMetadataService } from './metadata/instance-metadata.service.js';
import { ProfileRollout } from './update/profile-rollout.service.js';
import { InstanceProfileUsers } from './update/profile-users.js';
import { InstanceSnapshotKind } from './snapshots/instance-snapshot-kind.js';
import { InstanceSnapshotsController } from './snapshots/instance-snapshots.controller.js';
import { InstanceSnapshotsService } from './snapshots/instance-snapshots.service.js';
import { WriterHolds } from './snapshots/writer-holds.js';
import { ScheduledStartupSnapshots } from './snapshots/startup-snapshots.js';
import { SnapshotRestoreService } from './snapshots/snapshot-restore.service.js';
import { RestorePlanner } from './snapshots/restore-planner.js';
import { SnapshotRollback } from './snapshots/snapshot-rollback.js';
import { StartupSnapshots } from './core/startup-snapshots.port.js';
import { SavedMemory } from './guest/saved-state.js';
import { SpecBuilder } from './spec/spec-builder.js';
import { BitmapsController } from './nbd/bitmaps.controller.js';
import { BitmapsService } from './nbd/bitmaps.service.js';
import { BlockVolumes } from './nbd/block-volumes.js';
import { EgressController } from './egress/egress.controller.js';
import { EgressReconciler } from './egress/egress.reconciler.js';
import { EgressService } from './egress/egress.service.js';
import { RefusalRecords } from './egress/refusal-records.js';
import { OwnGateway } from './egress/own-gateway.js';
import { HostPortsController } from './ports/host-ports.controller.js';
import { HostPorts } from './ports/host-ports.service.js';
import { InstanceNeeds } from './ports/instance-needs.js';
import { NetworkOutlook } from './ports/network-outlook.js';
import { InstancePorts } from './ports/instance-ports.service.js';
import { NbdService } from './nbd/nbd.service.js';
import { DiskViews } from '../storage/core/disk-views.port.js';
import { ChangeRecordSweeper } from './disk-views/change-record-sweeper.js';
import { DiskViewsService } from './disk-views/disk-views.service.js';
import { ViewOpener } from './disk-views/view-opener.js';
import { ViewPlanner } from './disk-views/view-plan.js';
import { PoolDisks } from './disk-views/pool-disks.js';
import { NvramController } from './nvram/nvram.controller.js';
import { NvramService } from './nvram/nvram.service.js';
import { Balloons } from './guest/balloons.js';
import { DiskSizes } from './guest/disk-sizes.js';
import { GuestProblems } from './guest/guest-problems.js';
import { LostDisksService } from './guest/lost-disks.service.js';
import { InstanceCreateController } from './instance-create.controller.js';
import { InstanceUpdateController } from './instance-update.controller.js';
import { RebuildPlanner } from './rebuild/rebuild-planner.js';
import { ImageUpdatesController } from './rebuild/image-updates.controller.js';
import { ImageUpdates } from './rebuild/image-updates.service.js';
import { RunningRebuild } from './rebuild/running-rebuild.js';
import { TrialRuns } from './rebuild/trial-runs.js';
import { TrialVolumes } from './rebuild/trial-volumes.js';
import { InterruptedUpdates } from './startup/interrupted-updates.js';
import { RebuildWriter } from './rebuild/rebuild-writer.js';
import { RecoveryWriter } from './recover/recovery-writer.js';
import { RemotePower } from './lifecycle/remote-power.js';
import { InstanceHandlers } from './startup/instance-handlers.js';
import { InstancePlanController } from './instance-plan.controller.js';
import { MovePreviews } from './migration/move/move-previews.js';
import { InstanceReplacement } from './in-place/instance-replacement.js';
import { ReplacementPlanner } from './in-place/replacement-planner.js';
import { NicMtusReconciler } from './update/nic-mtus.reconciler.js';
import { ForkInstant } from './forks/fork-instant.js';
import { ForkPlanner } from './forks/fork-planner.js';
import { ForkWorkflow } from './forks/fork-workflow.js';
import { ForkWriter } from './forks/fork-writer.js';
import { VmIdentities } from './forks/vm-identities.js';
import { ForksController } from './forks/forks.controller.js';
import { ForksService } from './forks/forks.service.js';
import { ImportWorkflow } from './imports/import-workflow.js';
import { VolumeInstants } from '../storage/custom-volumes/volume-instants.js';
import { Deadlines } from './core/deadlines.js';
import { InstanceExpiry } from './lifetime/instance-expiry.js';
import { GuestReadiness } from './runs/guest-readiness.js';
import { ReadyInstances } from './runs/ready-instances.js';
import { ReadyShortfalls } from './runs/ready-shortfalls.js';
import { ReadyReconciler } from './runs/ready.reconciler.js';
import { ReadyRooms } from './runs/ready-rooms.js';
import { RunDrainController } from './runs/run-drain.controller.js';
import { RunDrain } from './runs/run-drain.js';
import { RunCaches } from './runs/run-caches.js';
import { RunReports } from './runs/run-reports.js';
import { RunInstances } from './runs/run-instances.js';
import { RunsService } from './runs/runs.service.js';
import { ReadinessController } from './runs/readiness.controller.js';
import { LifetimeSweeper } from './lifetime/lifetime-sweeper.js';
import { LifetimeController } from './lifetime/lifetime.controller.js';
import { LifetimeService } from './lifetime/lifetime.service.js';
import { GuestUpdates } from './guest/guest-updates.js';
import { UpdateGates } from './ports/update-gates.js';
import { PathWaits } from './lifecycle/path-waits.js';
import { KnownPaths } from './lifecycle/start/known-paths.js';
import { PathChecks } from './lifecycle/start/path-checks.js';

@Module({
  imports: [DriversModule, OperationsModule, ImagesModule, StorageModule, NetworksModule, NetworkAclsModule],
  controllers: [
    RecoverController,
    RunDrainController,
    RemoteInstancesController,
    CpusController,
    InstancesController,
    InstanceDeleteController,
    LifetimeController,
    ReadinessController,
    InstanceSummariesController,
    ImageUpdatesController,
    InstanceCreateController,
    PlacementClaimsController,
    InstanceUpdateController,
    InstancePlanController,
    PowerPlanController,
    ImportPlanController,
    InstanceAccessController,
    InstanceStateController,
    ForksController,
    DetachedCommandsController,
    ExecController,
    ConsoleController,
    DebugController,
    BitmapsController,
    NvramController,
    InstanceFilesController,
    LogsController,
    OutputController,
    InstanceEndsController,
    InstanceSnapshotsController,
    InstanceExportsController,
    InstanceMetadataController,
    EgressController,
    HostPortsController,
  ],
  providers: [
    EgressReconciler,
    PortNatReconciler,
    EgressService,
    RefusalRecords,
    OwnGateway,
    InstanceAclsReconciler,
    NicMtusReconciler,
    InstanceImportService,
    ImportPlanner,
    GuestImportService,
    GuestPlanner,
    GuestWriter,
    ImportWorkflow,
    ForkInstant,
    ForkPlanner,
    ForkWorkflow,
    ForkWriter,
    ForksService,
    VmIdentities,
    DescriptionKeeper,
    DescriptionWriter,
    PoolScan,
    RecoverService,
    RecoveredInstances,
    RecoveryWriter,
    ClusterCpus,
    MemoryObstacles,
    ConfigChecks,
    ImageDisks,
    ConsoleService,
    ScreenService,
    BitmapsService,
    BlockVolumes,
    NbdService,
    HostPorts,
    InstanceNeeds,
    NetworkOutlook,
    InstancePorts,
    ChangeRecordSweeper,
    DiskViewsService,
    ViewOpener,
    ViewPlanner,
    PoolDisks,
    { provide: DiskViews.token, useExisting: DiskViewsService },
    NvramService,
    DetachedCommandsService,
    ExecService,
    InstanceFiles,
    GuestEvents,
    HealthMonitor,
    BackendReporter,
    UpdateGates,
    StartRetries,
    KnownPaths,
    PathChecks,
    PathWaits,
    PolicyRestarts,
    UnhealthyRestarts,
    SharedNetworkRestarts,
    IdMaps,
    InstanceExportKind,
    InstanceExportsService,
    InstanceUpdateService,
    InstanceRenameService,
    InstanceDeleteService,
    ForcedDeletes,
    Deadlines,
    InstanceExpiry,
    LifetimeSweeper,
    LifetimeService,
    GuestReadiness,
    ReadyInstances,
    ReadyReconciler,
    ReadyRooms,
    ReadyShortfalls,
    RunDrain,
    RunCaches,
    RunReports,
    RunInstances,
    RunsService,
    LiveUpdate,
    InstanceCopyService,
    CopyPlanner,
    CopyRefresh,
    VolumeCopier,
    InstanceCreateService,
    CreatePlanner,
    NewInstancePlanner,
    NewInstanceWriter,
    InstanceLogs,
    LogTrimmer,
    InstanceOutputs,
    InstanceMetadataService,
    InstanceMoves,
    InstanceRelocator,
    LocalMove,
    MoveChecks,
    MovePreviews,
    MoveCleanup,
    MoveDeparture,
    MovePlanner,
    MoveRecords,
    MoveRestarts,
    TargetStart,
    InstancePostService,
    InstanceRefresh,
    RefreshPlanner,
    InstanceRebuildService,
    RebuildPlanner,
    ImageUpdates,
    RunningRebuild,
    TrialRuns,
    TrialVolumes,
    InterruptedUpdates,
    RebuildWriter,
    ReplacementPlanner,
    InstanceReplacement,
    MemberCopies,
    CopyRequests,
    RouteHandovers,
    MigrationSinkService,
    SinkCreation,
    SinkPlanner,
    SinkRefresh,
    SinkTransfer,
    SourceOffers,
    MigrationSourceService,
    LiveConnections,
    LiveMoves,
    ServerHandover,
    IncomingVolumes,
    MoveArrival,
    MoveReception,
    MoveRequests,
    MoveEnds,
    InstancePlacement,
    MovePlacement,
    InstanceCounts,
    PlacementClaims,
    PlacementPlanner,
    RequestedInstances,
    RemoteInstances,
    InstancePowerService,
    GuestEndService,
    InstanceFreezeService,
    InstanceRestartService,
    InstanceStartService,
    InstanceStopService,
    MaintenancePower,
    PowerMachine,
    PowerOperations,
    BulkPower,
    RemotePower,
    PowerQueue,
    StopRecords,
    EndedGuests,
    EndRecorder,
    FailedEnds,
    GuestBoot,
    HostPreparation,
    StartChecks,
    StartRecords,
    DiskSizes,
    Balloons,
    GuestUpdates,
    GuestProblems,
    LostDisksService,
    DeviceMonitor,
    InstanceProfileUsers,
    InstanceRecovery,
    DriverReports,
    GuestDiscovery,
    InstanceHandlers,
    BootOrder,
    InstanceAutostart,
    InstanceRuntime,
    InstanceStateService,
    GuestStates,
    InstanceSummaries,
    InstanceTemplates,
    InstanceLists,
    InstancesService,
    InstanceSnapshotKind,
    InstanceSnapshotsService,
    PendingNames,
    PlacementFacts,
    PlacementScriptlet,
    StartScriptlet,
    ProfileRollout,
    WriterHolds,
    SnapshotRestoreService,
    RestorePlanner,
    SnapshotRollback,
    SavedMemory,
    StateTransits,
    TransitEnds,
    MemoryDepartures,
    MemoryReception,
    MoveMemory,
    InstanceDevices,
    SpecBuilder,
    { provide: StartupSnapshots.token, useClass: ScheduledStartupSnapshots },
    { provide: InstanceMover.token, useExisting: InstanceMoves },
    { provide: EphemeralRemover.token, useExisting: InstanceDeleteService },
    { provide: ProfileUsers.token, useExisting: InstanceProfileUsers },
  ],
  exports: [
    KnownPaths,
    UpdateGates,
    EndRecorder,
    FailedEnds,
    RunDrain,
    InstanceNeeds,
    LiveUpdate,
    InstanceAutostart,
    DiskViews.token,
    InstanceImportService,
    InstanceReplacement,
    InstanceDeleteService,
    WriterHolds,
    DiskSizes,
    InstanceAclsReconciler,
    InstanceExportKind,
    ClusterCpus,
    MemoryObstacles,
    ConfigChecks,
    GuestEvents,
    HealthMonitor,
    InstanceFiles,
    HostPorts,
    InstancePorts,
    InstanceLogs,
    InstanceMover.token,
    PlacementPlanner,
    RequestedInstances,
    InstancePlacement,
    InstancePowerService,
    MaintenancePower,
    InstanceRecovery,
    InstanceRuntime,
    InstancesService,
    GuestStates,
    InstanceSummaries,
    PlacementFacts,
    PlacementScriptlet,
    ProfileUsers.token,
    RemoteInstances,
    InstanceSnapshotKind,
    SpecBuilder,
    InstanceMoves,
    LiveConnections,
    LiveMoves,
    MoveReception,
    MemoryReception,
    InstanceDevices,
    MoveChecks,
    MovePreviews,
    MoveCleanup,
    MovePlanner,
    MoveRecords,
    MoveRestarts,
    MoveMemory,
    MoveEnds,
  ],
})
export class InstancesModule {
  constructor(
    @Inject(NetworkAclsService) acls: NetworkAclsService,
    @Inject(InstanceAclsReconciler) nics: InstanceAclsReconciler,
    @Inject(EgressReconciler) egress: EgressReconciler,
    @Inject(VolumeInstants) instants: VolumeInstants,
    @Inject(WriterHolds) holds: WriterHolds,
  ) {
    instants.connect(holds);
    acls.addEnforcer(egress);
    acls.addEnforcer(nics);
  }
}
