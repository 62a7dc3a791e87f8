import { Inject, Injectable } from '@nestjs/common';
import { filtersAddresses, isClosable, isClosedProject } from '@incus/api/projects/project-reach.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { isTrue } from '@incus/api/values/go-text.js';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import { hasEgressList } from '@incus/db/repositories/networks/egress.repository.js';
import type { NetworkRecord } from '@incus/db/repositories/networks/networks.repository.js';
import { effectiveProjectOf, getProject } from '@incus/db/repositories/projects/projects.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { usesOpenVSwitch } from '@incus/api/networks/network-types.js';
import { bridgeSettings, serverAddresses } from '@incus/drivers/network/config/bridge-settings.js';
import type { NicReservation, ReservedAddresses } from '@incus/drivers/network/driver.js';
import { aclPolicy } from '@incus/drivers/network/firewall/acl-rules.js';
import { allowedNets, type NicRules, wantsFilter } from '@incus/drivers/network/firewall/nic-filter.js';
import { capabilitiesOf, getNetworkType } from '@incus/drivers/network/registry.js';
import { StoreOf } from '../../core/store.port.js';
import { reservationOf, withFixedAddress } from '../core/network-nics.js';
import { type NetworkDrivers, NetworkDriversOf, networkDriver } from '../network-drivers.port.js';
import { NetworkSpecs } from '../reconcile/network-specs.js';
import { AddressSetsHere } from '../rules/address-sets-here.js';
import { namedAcls } from '../rules/named-acls.js';
import { FirewallJudge } from '../watches/firewall-judge.js';
import { ClosedGuestsReconciler } from './closed-guests.reconciler.js';
import { nicEgress } from './nic-egress.js';
import { relayAcls, relaysOf } from './relay-acls.js';

export type NicOwner = Pick<InstanceRecord, 'project' | 'name' | 'expandedConfig' | 'expandedDevices'>;

const OWN_ADDRESSES_ONLY = { 'security.mac_filtering': 'true', 'security.ipv4_filtering': 'true', 'security.ipv6_filtering': 'true' };

/** Gathers what the host's firewall enforces for one NIC: its own options, and what its instance, network and project demand. */
@Injectable()
export class NicFirewall {
  constructor(
    @StoreOf private readonly store: Store,
    @NetworkDriversOf private readonly drivers: NetworkDrivers,
    @Inject(NetworkSpecs) private readonly specs: NetworkSpecs,
    @Inject(AddressSetsHere) private readonly sets: AddressSetsHere,
    @Inject(ClosedGuestsReconciler) private readonly closedGuests: ClosedGuestsReconciler,
    @Inject(FirewallJudge) readonly others: FirewallJudge,
  ) {}

  /** @returns Undefined if all traffic passes. @throws Fault `invalid` for an unknown ACL */
  async rules(instance: NicOwner, name: string, options: ConfigMap, network: NetworkRecord | undefined): Promise<NicRules | undefined> {
    // The firewall of the host does not see the traffic of such a network, which applies the rules itself.
    if (network !== undefined && !getNetworkType(network.type).nicFiltersOnHost) return undefined;
    const project = this.store.readNow((view) => getProject(view, instance.project));
    const isLimited = this.store.readNow((view) => hasEgressList(view, instance));
    const closable = network !== undefined && isClosable(network) ? network : undefined;
    const isGuarded = closable !== undefined && filtersAddresses(project.config);
    const device: ConfigMap = { ...(isLimited ? withFixedAddress(options) : options), ...(isGuarded && OWN_ADDRESSES_ONLY) };
    const closed = closable && isClosedProject(project.config) ? await this.closedGuests.close(project, closable) : undefined;
    const hasAcls = device['security.acls'] || (network?.config['security.acls'] && !usesOpenVSwitch(network.config));
    const relays = hasAcls ? relaysOf(instance.expandedDevices, name) : [];
    if (!wantsFilter(device) && closed === undefined && relays.length === 0) return undefined;

    const nic = reservationOf(instance, name, device);
    const addresses = await this.addressesOf(isGuarded ? { ...nic, isGuarded } : nic, network);
    // If the network has no address for the NIC, the filter allows none.
    const fixed = { ...device, 'ipv4.address': addresses.ipv4 ?? 'none', 'ipv6.address': addresses.ipv6 ?? 'none' };
    const lists = await this.store.read((view) => namedAcls(view, effectiveProjectOf(project, 'networks'), device['security.acls']));
    await this.sets.require('bridge', lists);
    if (network !== undefined && (closed !== undefined || lists.length > 0))
      await networkDriver(this.drivers, network.type).failClosed?.(network);
    const egress = isLimited && this.store.readNow((view) => nicEgress(view, instance, device, addresses.ipv4));
    const relayed = { project: project.name, options: device, network, addresses };
    return {
      ...(egress && { egress }),
      ...(closed && { closed }),
      ...(relays.length > 0 && { relays: this.store.readNow((view) => relayAcls(view, relays, relayed)) }),
      macFiltering: isTrue(device['security.mac_filtering']),
      ipv4: allowedNets(fixed, 4),
      ipv6: allowedNets(fixed, 6),
      acl: lists.length === 0 ? undefined : aclPolicy(nic.device, lists, device),
      ...(network !== undefined && lists.length > 0 && { servers: serverAddresses(bridgeSettings(network.name, network.config)) }),
    };
  }

  /** A bridge picks addresses only for a NIC that is pinned. A mesh has them for all. */
  private async addressesOf(nic: NicReservation, network: NetworkRecord | undefined): Promise<ReservedAddresses> {
    if (network === undefined || (nic.pin?.length === 0 && !capabilitiesOf(network).portsInDatabase)) return nic;
    return networkDriver(this.drivers, network.type).reserve(this.specs.of(network), nic);
  }
}
