import { Module } from '@nestjs/common';
import { ClusterModule } from '../../cluster/cluster.module.js';
import { HostStateModule } from '../../server/host-state/host-state.module.js';
import { ServerModule } from '../../server/server.module.js';
import { RouteIndexModule } from '../../ingress/core/route-index.module.js';
import { RoutesModule } from '../../ingress/routes/routes.module.js';
import { InstancesModule } from '../../instances/instances.module.js';
import { NetworksModule } from '../../networks/networks.module.js';
import { ProtectionModule } from '../../protection/protection.module.js';
import { Credentials } from './facts/credentials.js';
import { DataFacts } from './facts/data-facts.js';
import { HostFactsReader } from './facts/host-facts.js';
import { InstanceTroubles } from './facts/instance-troubles.js';
import { MemberSurvey } from './facts/member-survey.js';
import { MeshFactsReader } from './facts/mesh-facts.js';
import { OwnFacts } from './facts/own-facts.js';
import { PoolUsage } from './facts/pool-usage.js';
import { SnapshotAges } from './facts/snapshot-ages.js';
import { StackFactsReader } from './facts/stack-facts.js';
import { Workload } from './facts/workload.js';
import { HealthController } from './health.controller.js';
import { HealthService } from './health.service.js';
import { StallWatch } from './facts/stall-watch.js';
import { TargetPorts } from './facts/target-ports.js';

@Module({
  imports: [
    ClusterModule,
    HostStateModule,
    InstancesModule,
    NetworksModule,
    ProtectionModule,
    RouteIndexModule,
    RoutesModule,
    ServerModule,
  ],
  controllers: [HealthController],
  providers: [
    Credentials,
    DataFacts,
    HealthService,
    HostFactsReader,
    InstanceTroubles,
    MemberSurvey,
    MeshFactsReader,
    OwnFacts,
    PoolUsage,
    SnapshotAges,
    StackFactsReader,
    StallWatch,
    TargetPorts,
    Workload,
  ],
  exports: [Credentials, HealthService, InstanceTroubles, OwnFacts, Workload],
})
export class HealthModule {}
