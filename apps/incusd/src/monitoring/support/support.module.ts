import { Module } from '@nestjs/common';
import { HealthModule } from '../health/health.module.js';
import { InstancesModule } from '../../instances/instances.module.js';
import { OperationsModule } from '../../core/operations/operations.module.js';
import { ServerModule } from '../../server/server.module.js';
import { MemberFiles } from './member-files.js';
import { MemberLogFiles } from './member-logs.js';
import { MemberState } from './member-state.js';
import { Redactors } from './redactors.js';
import { SupportController } from './support.controller.js';
import { SupportService } from './support.service.js';

@Module({
  imports: [HealthModule, InstancesModule, OperationsModule, ServerModule],
  controllers: [SupportController],
  providers: [MemberFiles, MemberLogFiles, MemberState, Redactors, SupportService],
})
export class SupportModule {}
