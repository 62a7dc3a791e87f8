import { Module } from '@nestjs/common';
import { EvacuationModule } from '../cluster/evacuation/evacuation.module.js';
import { StackOperations } from '../projects/stacks/stack-operations.js';
import { BucketsModule } from '../storage/buckets/buckets.module.js';
import { TaskRunner } from './core/task-runner.js';
import { InstanceDepartures } from './members/instance-departures.js';
import { MemberPlanner } from './members/member-planner.js';
import { GroupMoveWorkflow } from './pools/group-move-workflow.js';
import { GroupSteps } from './pools/group-steps.js';
import { PoolPlanner } from './pools/pool-planner.js';
import { TasksController } from './tasks.controller.js';

@Module({
  imports: [BucketsModule, EvacuationModule],
  controllers: [TasksController],
  providers: [GroupMoveWorkflow, GroupSteps, InstanceDepartures, MemberPlanner, PoolPlanner, StackOperations, TaskRunner],
})
export class TasksModule {}
