import { Module } from '@nestjs/common';
import { ClusterModule } from '../cluster/cluster.module.js';
import { EvacuationModule } from '../evacuation/evacuation.module.js';
import { StorageModule } from '../storage/storage.module.js';
import { OwnReboot } from './own-reboot.js';
import { RebootReadiness } from './reboot-readiness.js';
import { RebootSteps } from './reboot-steps.js';
import { RebootsController } from './reboots.controller.js';
import { RebootsService } from './reboots.service.js';
import { ServerRebootController } from './server-reboot.controller.js';
import { ServerReboot } from './server-reboot.js';

@Module({
  imports: [ClusterModule, EvacuationModule, StorageModule],
  controllers: [RebootsController, ServerRebootController],
  providers: [OwnReboot, RebootReadiness, RebootSteps, RebootsService, ServerReboot],
})
export class RebootsModule {}
