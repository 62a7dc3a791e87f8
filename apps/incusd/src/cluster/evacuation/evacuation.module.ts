import { Module } from '@nestjs/common';
import { ClusterModule } from '../cluster.module.js';
import { InstancesModule } from '../../instances/instances.module.js';
import { NetworksModule } from '../../networks/networks.module.js';
import { OperationsModule } from '../../core/operations/operations.module.js';
import { EvacuationController, PlansController } from './evacuation.controller.js';
import { EvacuationService } from './evacuation.service.js';
import { Evacuator } from './evacuator.js';
import { HandoversController } from './handovers.controller.js';
import { Handovers } from './handovers.js';
import { InstanceStepsController } from './instance-steps.controller.js';
import { InstanceSteps } from './instance-steps.service.js';
import { MemberLoads } from './member-loads.js';
import { MemoryRefusals } from './memory-refusals.js';
import { MovableInstances } from './movable-instances.js';
import { PlanRunner } from './plan-runner.js';
import { RebalanceScheduler } from './rebalance-scheduler.js';
import { ResourcesModule } from '../../server/resources.module.js';
import { ServerModule } from '../../server/server.module.js';
import { StorageModule } from '../../storage/storage.module.js';
import { Rebalancer } from './rebalancer.js';
import { ShutdownEvacuation } from './shutdown-evacuation.js';
import { StartOrder } from './start-order.js';
import { StepRouter } from './step-router.js';

@Module({
  imports: [ClusterModule, InstancesModule, NetworksModule, OperationsModule, ResourcesModule, ServerModule, StorageModule],
  controllers: [EvacuationController, HandoversController, InstanceStepsController, PlansController],
  providers: [
    EvacuationService,
    Evacuator,
    Handovers,
    InstanceSteps,
    MemberLoads,
    MemoryRefusals,
    MovableInstances,
    PlanRunner,
    Rebalancer,
    RebalanceScheduler,
    ShutdownEvacuation,
    StartOrder,
    StepRouter,
  ],
  exports: [EvacuationService, Handovers, InstanceSteps, MovableInstances, PlanRunner, RebalanceScheduler, StartOrder, StepRouter],
})
export class EvacuationModule {}
