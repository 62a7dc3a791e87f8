import { Module } from '@nestjs/common';
import { ProxyModule } from '../proxy/proxy.module.js';
import { KeptLocksService } from './kept-locks.service.js';
import { RouteLogs } from './route-logs.js';
import { RouteTrials } from './route-trials.js';
import { RoutesController } from './routes.controller.js';
import { RoutesService } from './routes.service.js';
import { TargetPins } from './target-pins.js';
import { RouteIndexModule } from '../core/route-index.module.js';

@Module({
  imports: [ProxyModule, RouteIndexModule],
  controllers: [RoutesController],
  providers: [KeptLocksService, RouteLogs, RoutesService, RouteTrials, TargetPins],
  exports: [RoutesService, TargetPins],
})
export class RoutesModule {}
