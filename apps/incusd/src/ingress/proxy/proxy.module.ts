import { Module } from '@nestjs/common';
import { AcmeModule } from '../../cluster/acme/acme.module.js';
import { InstancesModule } from '../../instances/instances.module.js';
import { NetworksModule } from '../../networks/networks.module.js';
import { FloatingModule } from '../../protection/floating/floating.module.js';
import { ServerModule } from '../../server/server.module.js';
import { BackendAddresses } from './backend-addresses.js';
import { ChallengeReadinessController } from './challenge-readiness.controller.js';
import { HostTable } from './host-table.js';
import { LocalBackends } from './local-backends.js';
import { OwnEntrance } from './own-entrance.js';
import { OwnProxy } from './own-proxy.js';
import { ProxyFirewalls } from './proxy-firewalls.js';
import { ProxyFloating } from './proxy-floating.js';
import { ProxySettings } from './proxy-settings.js';
import { ProxyController } from './proxy.controller.js';
import { ProxyReconciler } from './proxy.reconciler.js';
import { RouteIndexModule } from '../core/route-index.module.js';

/** The HAProxy that serves routes on this member. */
@Module({
  imports: [AcmeModule, FloatingModule, InstancesModule, NetworksModule, RouteIndexModule, ServerModule],
  controllers: [ChallengeReadinessController, ProxyController],
  providers: [
    BackendAddresses,
    HostTable,
    LocalBackends,
    OwnEntrance,
    OwnProxy,
    ProxyFirewalls,
    ProxyFloating,
    ProxyReconciler,
    ProxySettings,
  ],
  exports: [HostTable, OwnEntrance, ProxyReconciler],
})
export class ProxyModule {}
