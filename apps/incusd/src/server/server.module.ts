import { Module } from '@nestjs/common';
import { EventTargets } from '../core/events/targets/event-targets.service.js';
import { SyslogListener } from '../core/events/syslog-listener.js';
import { DriverFactsService } from '../instances/drivers/driver-facts.service.js';
import { DriversModule } from '../instances/drivers/drivers.module.js';
import { NetworksModule } from '../networks/networks.module.js';
import { DriverFacts } from '../instances/drivers/driver-facts.port.js';
import { HttpsListener } from './https-listener.js';
import { InternalController } from './internal.controller.js';
import { ServerController } from './server.controller.js';
import { ServerService } from './server.service.js';
import { SqlService } from './sql.service.js';
import { DiskWatch } from './disk-watch.js';
import { IdMaps } from '../instances/id-maps/id-maps.js';
import { CriuProbe } from './doctor/criu-probe.js';
import { DoctorController } from './doctor/doctor.controller.js';
import { DoctorService } from './doctor/doctor.service.js';
import { ServerConfigService } from './server-config.service.js';
import { ConfiguredListeners } from './configured-listeners.js';
import { ServerConfigUpdate } from './server-config-update.service.js';
import { EnvironmentService } from './environment.service.js';
import { BucketsModule } from '../storage/buckets/buckets.module.js';
import { ClockController } from './clock.controller.js';
import { HostController } from './host/host.controller.js';
import { HostDisksService } from './host/host-disks.service.js';

@Module({
  imports: [BucketsModule, DriversModule, NetworksModule],
  controllers: [ServerController, InternalController, DoctorController, ClockController, HostController],
  providers: [
    DiskWatch,
    DoctorService,
    CriuProbe,
    IdMaps,
    HostDisksService,
    ServerService,
    ServerConfigService,
    ServerConfigUpdate,
    ConfiguredListeners,
    EnvironmentService,
    HttpsListener,
    SyslogListener,
    EventTargets,
    SqlService,
    { provide: DriverFacts.token, useExisting: DriverFactsService },
  ],
  exports: [DoctorService, ServerConfigService, HttpsListener],
})
export class ServerModule {}
