import { Module } from '@nestjs/common';
import { EvacuationModule } from '../evacuation/evacuation.module.js';
import { ImagesModule } from '../images/images.module.js';
import { InstancesModule } from '../instances/instances.module.js';
import { NetworksModule } from '../networks/networks.module.js';
import { ProjectsModule } from '../projects/projects.module.js';
import { StorageModule } from '../storage/storage.module.js';
import { ApplyPlanner } from './apply-planner.js';
import { ApplyController } from './apply.controller.js';
import { InstanceImages } from './kinds/instance-images.js';
import { PlannedPorts } from './kinds/instance-ports.js';
import { InstanceStates } from './kinds/instance-states.js';
import { kindProviders } from './kinds/kinds.js';
import { NewInstances } from './kinds/new-instances.js';
import { Applier } from './run/applier.js';
import { SetLocks } from './run/set-locks.js';
import { SetRuns } from './run/set-runs.js';
import { ImageVolumes } from './stacks/image-volumes.js';
import { StackActions } from './stacks/stack-actions.js';
import { StackUpdates } from './stacks/stack-updates.js';
import { StacksController } from './stacks/stacks.controller.js';
import { StacksService } from './stacks/stacks.service.js';
import { StackMoves } from './stacks/stack-moves.js';

@Module({
  imports: [EvacuationModule, ImagesModule, InstancesModule, NetworksModule, ProjectsModule, StorageModule],
  controllers: [ApplyController, StacksController],
  providers: [
    ApplyPlanner,
    InstanceImages,
    InstanceStates,
    NewInstances,
    PlannedPorts,
    ...kindProviders,
    ...[Applier, SetLocks, SetRuns],
    ...[ImageVolumes, StackActions, StackMoves, StackUpdates, StacksService],
  ],
})
export class ApplyModule {}
