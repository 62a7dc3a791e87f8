import { Global, Module } from '@nestjs/common';
import { DebugWarningsController } from './debug-warnings.controller.js';
import { HostWarnings } from './host-warnings.js';
import { WarningsController } from './warnings.controller.js';
import { WarningsService } from './warnings.service.js';

/** Global: nearly every feature has something to warn of. */
@Global()
@Module({
  controllers: [WarningsController, DebugWarningsController],
  providers: [WarningsService, HostWarnings],
  exports: [WarningsService, HostWarnings],
})
export class WarningsModule {}
