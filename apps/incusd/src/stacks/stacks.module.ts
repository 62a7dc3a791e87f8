import { Module } from '@nestjs/common';
import { ApplyModule } from '../apply/apply.module.js';
import { EvacuationModule } from '../evacuation/evacuation.module.js';
import { StackActions } from './stack-actions.js';
import { StackMoves } from './stack-moves.js';
import { StackRecovery } from './stack-recovery.js';
import { StacksController } from './stacks.controller.js';
import { StacksService } from './stacks.service.js';

@Module({
  imports: [ApplyModule, EvacuationModule],
  controllers: [StacksController],
  providers: [StackActions, StackMoves, StackRecovery, StacksService],
})
export class StacksModule {}
