import { Global, Module } from '@nestjs/common';
import { HistoryController } from './history/history.controller.js';
import { OperationHistory } from './history/operation-history.service.js';
import { OperationsController } from './operations.controller.js';
import { OperationsService } from './operations.service.js';
import { RevokedOperations } from './revoked-operations.js';
import { WorkScheduler } from './work-scheduler.js';

@Global()
@Module({
  controllers: [OperationsController, HistoryController],
  providers: [
    OperationsService,
    OperationHistory,
    RevokedOperations,
    { provide: WorkScheduler, inject: [OperationsService], useFactory: ({ scheduler }: OperationsService) => scheduler },
  ],
  exports: [OperationsService, WorkScheduler],
})
export class OperationsModule {}
