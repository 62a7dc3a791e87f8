import { Module } from '@nestjs/common';
import { ClusterModule } from '../../cluster/cluster.module.js';
import { EvacuationModule } from '../../cluster/evacuation/evacuation.module.js';
import { InstancesModule } from '../../instances/instances.module.js';
import { OperationsModule } from '../../core/operations/operations.module.js';
import { ReplicationModule } from '../replication/replication.module.js';
import { ServerModule } from '../../server/server.module.js';
import { StorageModule } from '../../storage/storage.module.js';
import { DriversModule } from '../../instances/drivers/drivers.module.js';
import { FenceRecovery } from './fence-recovery.js';
import { HealingService } from './healing.service.js';
import { HealingStarts } from './healing-starts.js';
import { HostWatchdog } from './host-watchdog.js';
import { IdleVolumes } from './idle-volumes.js';
import { LeaseRenewer } from './lease-renewer.js';
import { LeaseExemptionsReconciler } from './lease-exemptions.reconciler.js';
import { OrderlyShutdown } from './orderly-shutdown.js';
import { MemberHealing } from './member-healing.js';
import { PoolEvacuation } from './pool-evacuation.js';
import { SharedInstances } from './shared-instances.js';
import { LeaseKeeper } from './lease-keeper.js';
import { FailoverController } from './failover.controller.js';
import { FailoverPlans } from './failover-plans.js';
import { Failovers } from './failovers.js';
import { FenceWait } from './fence-wait.js';
import { LatePools } from './late-pools.js';
import { ManualFailover } from './manual-failover.js';
import { PoolAnswersController } from './pool-answers.controller.js';
import { SilentPools } from './silent-pools.js';
import { VolumeSurrender } from './volume-surrender.js';
import { StalledMembers } from './stalled-members.js';
import { OwnFence } from './own-fence.js';
import { StalledPoolFailovers } from './stalled-pool-failovers.js';
import { StalledPoolHealing } from './stalled-pool-healing.js';
import { StalledPoolsController } from './stalled-pools.controller.js';
import { StalledLease } from './stalled-lease.js';
import { LeasesController } from './leases.controller.js';
import { AnnouncedRestart } from './announced-restart.js';
import { FenceReports } from './fence-reports.js';
import { FrozenGuests } from './frozen-guests.js';
import { LeaseConfirmations } from './lease-confirmations.js';
import { LeaseDeputy } from './lease-deputy.js';
import { OwnLease } from './own-lease.js';
import { ColdStart } from './cold-start.js';
import { OffMembers } from './off-members.js';
import { OffMembersController } from './off-members.controller.js';
import { SharedFailovers } from './shared-failovers.js';
import { StartObstacles } from './start-obstacles.js';
import { TargetObstacles } from './target-obstacles.js';
import { PoolEvacuationReports } from './pool-evacuation-reports.js';

@Module({
  imports: [
    ClusterModule,
    DriversModule,
    EvacuationModule,
    InstancesModule,
    OperationsModule,
    ReplicationModule,
    ServerModule,
    StorageModule,
  ],
  controllers: [FailoverController, LeasesController, OffMembersController, PoolAnswersController, StalledPoolsController],
  providers: [
    AnnouncedRestart,
    ColdStart,
    FailoverPlans,
    Failovers,
    ManualFailover,
    FenceRecovery,
    FenceReports,
    FenceWait,
    FrozenGuests,
    HostWatchdog,
    IdleVolumes,
    LatePools,
    LeaseConfirmations,
    LeaseDeputy,
    LeaseKeeper,
    HealingService,
    HealingStarts,
    LeaseRenewer,
    LeaseExemptionsReconciler,
    MemberHealing,
    OffMembers,
    OrderlyShutdown,
    OwnFence,
    OwnLease,
    PoolEvacuation,
    PoolEvacuationReports,
    SharedFailovers,
    SharedInstances,
    SilentPools,
    StalledLease,
    StalledMembers,
    StalledPoolFailovers,
    StalledPoolHealing,
    StartObstacles,
    TargetObstacles,
    VolumeSurrender,
  ],
  exports: [FailoverPlans, StartObstacles, TargetObstacles],
})
export class HealingModule {}
