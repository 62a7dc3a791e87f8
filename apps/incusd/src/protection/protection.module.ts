import { Module } from '@nestjs/common';
import { BackupRepositoriesModule } from '../backup-repositories/backup-repositories.module.js';
import { DriversModule } from '../drivers/drivers.module.js';
import { HealingModule } from '../healing/healing.module.js';
import { InstancesModule } from '../instances/instances.module.js';
import { StorageModule } from '../storage/storage.module.js';
import { FailoverOutlook } from './failover-outlook.js';
import { ProtectionController, StartObstaclesController } from './protection.controller.js';
import { ProtectionService } from './protection.service.js';
import { StartObstacles } from './start-obstacles.js';

@Module({
  imports: [BackupRepositoriesModule, DriversModule, HealingModule, InstancesModule, StorageModule],
  controllers: [ProtectionController, StartObstaclesController],
  providers: [FailoverOutlook, ProtectionService, StartObstacles],
  exports: [ProtectionService],
})
export class ProtectionModule {}
