import { Module } from '@nestjs/common';
import { BackupRepositoriesModule } from './backups/backup-repositories.module.js';
import { HealingModule } from './healing/healing.module.js';
import { InstancesModule } from '../instances/instances.module.js';
import { StorageModule } from '../storage/storage.module.js';
import { NetworksModule } from '../networks/networks.module.js';
import { StackOperations } from '../projects/stacks/stack-operations.js';
import { FailoverOutlook } from './status/failover-outlook.js';
import { ProtectionController, StartObstaclesController } from './protection.controller.js';
import { ProtectionRows } from './status/protection-rows.js';
import { ProtectionService } from './status/protection.service.js';
import { AddressPlanner } from './setup/address-planner.js';
import { CopyPlaces } from './setup/copy-places.js';
import { CopyPlanner } from './setup/copy-planner.js';
import { BackupPlanner } from './setup/backup-planner.js';
import { SetupPlanner } from './setup/setup-planner.js';
import { ProtectionSetup } from './setup/setup.service.js';
import { SetupWorkflow } from './setup/setup-workflow.js';

@Module({
  imports: [BackupRepositoriesModule, HealingModule, InstancesModule, NetworksModule, StorageModule],
  controllers: [ProtectionController, StartObstaclesController],
  providers: [
    FailoverOutlook,
    ProtectionRows,
    ProtectionService,
    AddressPlanner,
    CopyPlaces,
    CopyPlanner,
    ProtectionSetup,
    BackupPlanner,
    SetupPlanner,
    SetupWorkflow,
    StackOperations,
  ],
  exports: [ProtectionService],
})
export class ProtectionModule {}
