import { Module } from '@nestjs/common';
import { OperationsModule } from '../core/operations/operations.module.js';
import { ProjectEmptying } from './project-emptying.js';
import { ProjectsController } from './projects.controller.js';
import { ProjectsService } from './projects.service.js';

@Module({
  imports: [OperationsModule],
  controllers: [ProjectsController],
  providers: [ProjectsService, ProjectEmptying],
  exports: [ProjectsService],
})
export class ProjectsModule {}
