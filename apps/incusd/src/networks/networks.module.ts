import { Module } from '@nestjs/common';
import type { NetworkDriverContext } from '@incus/drivers/network/network-type.js';
import { networkTypes } from '@incus/drivers/network/registry.js';
import { PeerReconcilers } from '../core/member/peer-reconcilers.js';
import { Settings } from '../core/config/settings.js';
import { Log } from '../core/log.js';
import { ServerCertificate } from '../core/member/certificate.js';
import { type ThisMember, ThisMemberOf } from '../core/member/this-member.js';
import { FirewallsReconciler } from './reconcile/firewalls.reconciler.js';
import { NetworkNeeds } from './reconcile/network-needs.js';
import { FirewallJudge } from './watches/firewall-judge.js';
import { FirewallWarnings } from './watches/firewall-warnings.js';
import { NetworkForwardsController } from './forwards/network-forwards.controller.js';
import { NetworkForwardsService } from './forwards/network-forwards.service.js';
import { NetworkIntegrationsController } from './integrations/network-integrations.controller.js';
import { NetworkIntegrationsService } from './integrations/network-integrations.service.js';
import { AddressSetsHere } from './rules/address-sets-here.js';
import { NetworkAddressSetsController } from './address-sets/network-address-sets.controller.js';
import { NetworkAddressSetsService } from './address-sets/network-address-sets.service.js';
import { BgpPrefixesController } from './bgp/bgp-prefixes.controller.js';
import { BgpPrefixes } from './bgp/bgp-prefixes.js';
import { InstanceAddresses } from './bgp/instance-addresses.js';
import { BgpSpeaker } from './bgp/bgp-speaker.js';
import { DnsServer } from './dns/dns-server.js';
import { ZoneAnswers } from './dns/zone-answers.js';
import { ZoneContent } from './dns/zone-content.service.js';
import { ClusteredNetworks } from './lifecycle/clustered-networks.service.js';
import { NetworkAllocationsController } from './leases/network-allocations.controller.js';
import { NetworkAllocationsService } from './leases/network-allocations.service.js';
import { NetworkAvailability } from './state/network-availability.js';
import { type NetworkDrivers, NetworkDriversOf } from './network-drivers.port.js';
import { NetworkLeases } from './leases/network-leases.service.js';
import { NetworkMaker } from './reconcile/network-maker.js';
import { NetworkRollout } from './reconcile/network-rollout.js';
import { NetworkSpecs } from './reconcile/network-specs.js';
import { OverlayNetworks } from './ovn/overlay-networks.js';
import { OverlayReconciler } from './ovn/overlay.reconciler.js';
import { OvnSettings } from './ovn/ovn-settings.js';
import { LoadBalancersController } from './load-balancers/load-balancers.controller.js';
import { LoadBalancersService } from './load-balancers/load-balancers.service.js';
import { NetworkPeersController } from './peers/network-peers.controller.js';
import { NetworkPeersService } from './peers/network-peers.service.js';
import { NetworksHere } from './state/networks-here.js';
import { NetworkLock } from './state/network-lock.js';
import { NetworksController } from './networks.controller.js';
import { NetworksReconciler } from './reconcile/networks.reconciler.js';
import { NetworkApplier } from './reconcile/network-applier.js';
import { NetworkChanges } from './lifecycle/network-changes.js';
import { NetworkConfigChecks } from './lifecycle/network-config-checks.js';
import { NetworkCreateService } from './lifecycle/network-create.service.js';
import { NetworkFailures } from './state/network-failures.js';
import { NetworkLeftovers } from './reconcile/network-leftovers.js';
import { NetworkListingService } from './listing/network-listing.service.js';
import { NetworkRemoveService } from './lifecycle/network-remove.service.js';
import { NetworkRenameService } from './lifecycle/network-rename.service.js';
import { NetworkUpdateService } from './lifecycle/network-update.service.js';
import { OverlayRepair } from './ovn/overlay-repair.js';
import { StandaloneNetworks } from './lifecycle/standalone-networks.service.js';
import { NetworkNics } from './core/network-nics.js';
import { ClosedGuestsReconciler } from './nics/closed-guests.reconciler.js';
import { NicFirewall } from './nics/nic-firewall.js';
import { NicAttachments } from './nics/nic-attachments.service.js';
import { UnmanagedInterfaces } from './listing/unmanaged-interfaces.js';
import { StoredNetworks } from './ovn/stored-networks.js';
import { UplinkWatch } from './watches/uplink-watch.js';
import { NetworkZonesController } from './zones/network-zones.controller.js';
import { NetworkZonesService } from './zones/network-zones.service.js';
import { PartialFailures } from './state/partial-failures.js';
import { MeshEndpointReconciler } from './mesh/mesh-endpoint.reconciler.js';
import { MeshPortsReconciler } from './mesh/mesh-ports.reconciler.js';
import { StoredPorts } from './mesh/stored-ports.js';
import { LanOf, lanProvider } from './listeners/lan.port.js';
import { ListenerChecks } from './listeners/listener-checks.js';
import { MeshTargetsReconciler } from './load-balancers/mesh-targets.reconciler.js';

export const networkDriversProvider = {
  provide: NetworkDriversOf.token,
  inject: [Settings.token, ServerCertificate.token, ThisMemberOf.token, Log.token, OvnSettings, StoredPorts, StoredNetworks],
  useFactory: (
    settings: Settings,
    certificate: ServerCertificate,
    thisMember: ThisMember,
    log: Log,
    ovn: OvnSettings,
    mesh: StoredPorts,
    stored?: StoredNetworks,
  ): NetworkDrivers => {
    const context: NetworkDriverContext = {
      varDir: settings.paths.dir,
      logDir: settings.paths.logs,
      networksDir: settings.paths.networks,
      verbose: settings.debug,
      memberId: () => thisMember.id,
      macSeed: () => ovn.pinnedMacSeed() ?? certificate.fingerprint,
      macPattern: (id) => ovn.macPattern(id),
      warn: (message) => log.warn(message),
      mesh,
      sidecar: settings.paths.sidecar,
      ovn: {
        northbound: () => ovn.northbound(),
        openVSwitch: () => ovn.openVSwitch(),
        integrationBridge: () => ovn.integration().bridge,
        owner: () => ovn.owner,
        ...(stored === undefined ? {} : { stored: (id) => stored.of(id) }),
        onForeignChange: () => ovn.onForeignChange(),
      },
    };
    return new Map(
      networkTypes().flatMap((type) => {
        const driver = settings.fake ? type.createFakeDriver?.(context) : type.createDriver(context);
        return driver === undefined ? [] : [[type.name, driver] as const];
      }),
    );
  },
};

@Module({
  controllers: [
    BgpPrefixesController,
    NetworkAddressSetsController,
    NetworkAllocationsController,
    NetworkForwardsController,
    NetworkIntegrationsController,
    NetworkZonesController,
    NetworksController,
    LoadBalancersController,
    NetworkPeersController,
  ],
  providers: [
    networkDriversProvider,
    AddressSetsHere,
    BgpPrefixes,
    BgpSpeaker,
    InstanceAddresses,
    ClusteredNetworks,
    NetworkAddressSetsService,
    NetworkAllocationsService,
    NetworkForwardsService,
    PeerReconcilers,
    NetworkAvailability,
    PartialFailures,
    NetworkIntegrationsService,
    DnsServer,
    FirewallJudge,
    FirewallWarnings,
    FirewallsReconciler,
    NetworkNeeds,
    UplinkWatch,
    UnmanagedInterfaces,
    NetworkLeases,
    LoadBalancersService,
    NetworkPeersService,
    NetworkMaker,
    NetworkRollout,
    NetworkSpecs,
    OverlayNetworks,
    OverlayReconciler,
    OvnSettings,
    StoredNetworks,
    ZoneAnswers,
    ZoneContent,
    NetworksHere,
    NetworkLock,
    NetworkZonesService,
    NetworksReconciler,
    NetworkApplier,
    NetworkChanges,
    NetworkConfigChecks,
    NetworkCreateService,
    NetworkFailures,
    NetworkLeftovers,
    NetworkListingService,
    NetworkRemoveService,
    NetworkRenameService,
    NetworkUpdateService,
    OverlayRepair,
    StandaloneNetworks,
    NetworkNics,
    NicAttachments,
    NicFirewall,
    ClosedGuestsReconciler,
    MeshEndpointReconciler,
    MeshPortsReconciler,
    MeshTargetsReconciler,
    ListenerChecks,
    lanProvider,
    StoredPorts,
  ],
  exports: [
    NetworkDriversOf.token,
    LanOf.token,
    ListenerChecks,
    NetworkMaker,
    NetworksHere,
    UplinkWatch,
    BgpSpeaker,
    DnsServer,
    FirewallsReconciler,
    NetworkNeeds,
    OverlayReconciler,
    NetworksReconciler,
    ClosedGuestsReconciler,
    NicAttachments,
    NetworkCreateService,
    NetworkUpdateService,
    NetworkRemoveService,
  ],
})
export class NetworksModule {}
