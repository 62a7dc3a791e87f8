import { Module } from '@nestjs/common';
import { ClusterModule } from '../cluster.module.js';
import { EvacuationModule } from '../evacuation/evacuation.module.js';
import { StorageModule } from '../../storage/storage.module.js';
import { OwnReboot } from './own-reboot.js';
import { RebootReadiness } from './reboot-readiness.js';
import { RebootSteps } from './reboot-steps.js';
import { RebootsController } from './reboots.controller.js';
import { RebootsService } from './reboots.service.js';
import { ServerRebootController } from './server-reboot.controller.js';
import { ServerReboot } from './server-reboot.js';
import { ClusterShutdownController } from './cluster-shutdown.controller.js';
import { ClusterShutdownService } from './cluster-shutdown.service.js';
import { OwnShutdown } from './own-shutdown.js';

@Module({
  imports: [ClusterModule, EvacuationModule, StorageModule],
  controllers: [ClusterShutdownController, RebootsController, ServerRebootController],
  providers: [ClusterShutdownService, OwnReboot, OwnShutdown, RebootReadiness, RebootSteps, RebootsService, ServerReboot],
})
export class RebootsModule {}
