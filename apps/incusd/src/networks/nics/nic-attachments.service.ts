import { Inject, Injectable } from '@nestjs/common';
import { faultFrom, invalid, notImplemented } from '@incus/base/fault.js';
import { coded } from '@incus/base/standard-refusal.js';
import { isFalse, isTrue, quote } from '@incus/api/values/go-text.js';
import type { InstanceStateNetworkAddress } from '@incus/api/instances/instance-state.js';
import { usesOpenVSwitch } from '@incus/api/networks/network-types.js';
import { listNetworkForwards } from '@incus/db/repositories/networks/network-forwards.repository.js';
import { findNetwork, getNetwork, type NetworkRecord } from '@incus/db/repositories/networks/networks.repository.js';
import { effectiveProject } from '@incus/db/repositories/projects/projects.repository.js';
import type { Store, View } from '@incus/db/store/store.js';
import type { NicSpec } from '@incus/drivers/instance/spec/nic.js';
import { capabilitiesOf, getNetworkType } from '@incus/drivers/network/registry.js';
import { filtersBridges } from '@incus/drivers/network/firewall/bridge-netfilter.js';
import type { NetworkDriver, NicRelease, NicReservation, ReservedAddresses } from '@incus/drivers/network/driver.js';
import { hostInterfaceType } from '@incus/drivers/network/links/host-interfaces.js';
import { hostNameOf, isProjectBridge } from '@incus/drivers/network/links/host-names.js';
import { isSwitchBridge } from '@incus/drivers/network/links/switch-interfaces.js';
import type { NicRules } from '@incus/drivers/network/firewall/nic-filter.js';
import { canonicalConfig } from '@incus/drivers/network/addresses/canonical-values.js';
import { DEFAULT_PROJECT } from '../../core/access/caller.js';
import { type MemberName, MemberNameOf } from '../../core/member/member-name.js';
import { StoreOf } from '../../core/store.port.js';
import { type NetworkDrivers, NetworkDriversOf, networkDriver } from '../network-drivers.port.js';
import { NetworkSpecs } from '../reconcile/network-specs.js';
import { OvnSettings } from '../ovn/ovn-settings.js';
import { NicFirewall, type NicOwner } from './nic-firewall.js';
import { listLoadBalancers } from '@incus/db/repositories/networks/network-load-balancers.repository.js';
import { readFile } from '@incus/drivers/host/lanes/files.js';
import { existsSync, readFileSync } from '@incus/drivers/host/lanes/blocking.js';

type Device = Readonly<Record<string, string>>;

/** What a NIC with `network=` or `parent=` gets from its network. */
export interface NicAttachment {
  /** The bridge to attach the host side to. */
  readonly parent: string;
  readonly mtu: number | undefined;
  /** Undefined if the parent is not a managed network. */
  readonly network: string | undefined;
  /** Set for an OVN network; `parent` is empty then. */
  readonly ovn?: { readonly openVSwitch: string; readonly bridge: string; readonly network: number };
  /** Set if `parent` is a bridge of Open vSwitch: the address of its database. */
  readonly openVSwitch?: string;
  /** The port needs hairpin mode, because the network has forwards. */
  readonly hairpin: boolean;
  readonly mesh?: NonNullable<NicSpec['mesh']>;
}

/** What networks offer to the NICs of instances. */
@Injectable()
export class NicAttachments {
  constructor(
    @StoreOf private readonly store: Store,
    @NetworkDriversOf private readonly drivers: NetworkDrivers,
    @MemberNameOf private readonly member: MemberName,
    @Inject(NetworkSpecs) private readonly specs: NetworkSpecs,
    @Inject(OvnSettings) private readonly ovn: OvnSettings,
    @Inject(NicFirewall) readonly firewall: NicFirewall,
  ) {}

  /** If the device names a macvlan, SR-IOV or physical network, replaces that name by the network's options. */
  onHost(project: string, device: Device): Device {
    return canonicalConfig(this.withParent(project, device));
  }

  private withParent(project: string, device: Device): Device {
    const { network: name = '', ...own } = device;
    if (name === '') return this.isPhysicalOnBridge(device) ? { ...device, nictype: 'bridged' } : device;
    const network = this.store.readNow((view) => findNetwork(view, this.member(), effectiveProject(view, project, 'networks'), name));
    if (network === undefined || !describesParent(network)) return device;
    const { parent = '', vlan = '', mtu = '', gvrp = '' } = network.config;
    // A bridge is not moved into an instance: the NIC becomes one of its ports.
    const isBridge = capabilitiesOf(network).exclusiveParent && existsSync(`/sys/class/net/${parent}/bridge`);
    return { ...own, nictype: isBridge ? 'bridged' : getNetworkType(network.type).nicType, ...filled({ parent, vlan, mtu, gvrp }) };
  }

  /** As in Incus, such a NIC becomes a port of the bridge. A mesh network takes only NICs that have a port in the database. */
  private isPhysicalOnBridge({ type, nictype, parent = '', vlan }: Device): boolean {
    // A bridge that does not filter VLANs has no ports in one, so the instance gets its VLAN interface.
    if (vlan && nictype === 'physical' && !filtersVlans(parent)) return false;
    if (type !== 'nic' || nictype !== 'physical' || isProjectBridge(parent) || !existsSync(`/sys/class/net/${parent}/bridge`)) return false;
    const network = this.store.readNow((view) => findNetwork(view, this.member(), DEFAULT_PROJECT, parent));
    return network === undefined || !capabilitiesOf(network).portsInDatabase;
  }

  /** The name of the managed network that a NIC is on, if any. The parent interface need not exist, nor the network of a restored NIC. */
  async managedNetwork(project: string, device: Device): Promise<string | undefined> {
    if ((device['network'] ?? '') !== '') {
      const isOnHost = this.withParent(project, device) !== device;
      const isGone = (await this.store.read((view) => this.find(view, project, device['network'] ?? ''))) === undefined;
      return isOnHost || isGone ? undefined : (await this.attachment(project, device)).network;
    }
    const parent = device['parent'] ?? '';
    if (parent === '') return undefined;
    const network = await this.store.read((view) => findNetwork(view, this.member(), DEFAULT_PROJECT, parent));
    return network === undefined || describesParent(network) ? undefined : requireAttachable(network).name;
  }

  /** @throws Fault `not-found` for an unknown network, `invalid` for a parent that the host does not have */
  async attachment(project: string, device: Device): Promise<NicAttachment> {
    const name = device['network'] ?? '';
    if (name !== '') {
      const network = await this.store.read((view) => this.named(view, project, name));
      return this.attachmentOf(network);
    }
    const parent = device['parent'] ?? '';
    if (parent === '') throw invalid('Invalid value for device option "parent": Required value');
    // Bridges belong to the default project, even if the instance's project has its own networks.
    const network = await this.store.read((view) => findNetwork(view, this.member(), DEFAULT_PROJECT, parent));
    if (network !== undefined && !describesParent(network)) return this.attachmentOf(network);
    if ((await hostInterfaceType(parent)) === undefined) throw invalid(`Parent device ${quote(parent)} doesn't exist`);
    const remote = this.ovn.openVSwitch();
    const onSwitch = (await isSwitchBridge(remote, parent)) ? { openVSwitch: remote.addresses } : {};
    return { parent, mtu: await mtuOf(parent), network: undefined, hairpin: false, ...onSwitch };
  }

  /** The IPv4 addresses that the DHCP server of its network has leased to a NIC. */
  async leased(project: string, device: Device, nic: NicReservation): Promise<InstanceStateNetworkAddress[]> {
    const name = await this.managedNetwork(project, device);
    const network = name === undefined ? undefined : await this.store.read((view) => this.find(view, project, name));
    if (network === undefined) return [];
    const known = { ...nic, hostname: '', ipv4: undefined, ipv6: undefined };
    const leases = await networkDriver(this.drivers, network.type).leases(network, [known], this.member());
    return leases
      .filter((lease) => lease.hwaddr === nic.hwaddr && !lease.address.includes(':'))
      .map(({ address }) => ({ family: 'inet', address, netmask: network.config['ipv4.address']?.split('/')[1] ?? '', scope: 'global' }));
  }

  /** Adds a NIC to the DHCP and DNS of a bridge. Does nothing on an OVN network: see {@link writePort}. */
  async reserve(project: string, network: string, nic: NicReservation): Promise<ReservedAddresses> {
    const found = await this.store.read((view) => this.find(view, project, network));
    if (found === undefined)
      throw invalid(`Failed to load network ${quote(network)} for project ${quote(project)}: Network not found`, coded('missing network'));
    if (capabilitiesOf(found).appliesAfterCommit) return nic;
    return networkDriver(this.drivers, found.type).reserve(this.specs.of(found), nic);
  }

  /** The address filters, ACL rules and allow list of a NIC; undefined if all traffic passes. @throws Fault `invalid` for an unknown ACL */
  async rules(instance: NicOwner, name: string, options: Device): Promise<NicRules | undefined> {
    const managed = await this.managedNetwork(instance.project, options);
    // A parent is a bridge of the project `default`, also if the instance's project has a network of that name.
    const owner = options['network'] ? instance.project : DEFAULT_PROJECT;
    const network = managed === undefined ? undefined : await this.store.read((view) => this.find(view, owner, managed));
    return this.firewall.rules(instance, name, options, network);
  }

  /** Call before a stored NIC is used. Does nothing unless the database allocates its addresses. @throws Fault if it cannot get them */
  async claimPort(project: string, network: string, instance: number, nic: NicReservation): Promise<void> {
    const found = this.store.readNow((view) => this.find(view, project, network));
    if (found !== undefined) await this.drivers.get(found.type)?.claimPort?.(found.id, instance, nic);
  }

  /** Undoes {@link reserve}. Does nothing if the network was deleted. */
  async release(project: string, network: string, nic: NicRelease): Promise<void> {
    const found = await this.store.read((view) => this.find(view, project, network));
    if (found !== undefined && !capabilitiesOf(found).appliesAfterCommit) await networkDriver(this.drivers, found.type).release(found, nic);
  }

  /** Call before a new or changed NIC is committed. Like the next two, does nothing on a bridge. @throws Fault if OVN would refuse it */
  admitPort(project: string, network: string, nic: NicReservation): Promise<void> {
    return this.ifDeferred(project, network, (driver, found) => driver.admit?.(this.specs.of(found), nic));
  }

  /** Call after the commit: stores the NIC's addresses, then writes its port to OVN as the database has it. */
  writePort(project: string, network: string, nic: NicReservation): Promise<void> {
    return this.ifDeferred(project, network, (driver, found) => driver.reserve(this.specs.of(found), nic));
  }

  /** Call after the commit: removes the port from OVN, unless the database still has the NIC. */
  removePort(project: string, network: string, nic: NicRelease): Promise<void> {
    return this.ifDeferred(project, network, (driver, found) => driver.release(found, nic));
  }

  /** Runs `work` only for a network that applies its NICs after the commit. */
  private async ifDeferred(project: string, name: string, work: (driver: NetworkDriver, network: NetworkRecord) => unknown): Promise<void> {
    const network = this.store.readNow((view) => this.find(view, project, name));
    if (network !== undefined && capabilitiesOf(network).appliesAfterCommit) await work(networkDriver(this.drivers, network.type), network);
  }

  /** Looks in the networks that the project uses, then in the default project, which has the bridges that a `parent` names. */
  private find(view: View, project: string, name: string): NetworkRecord | undefined {
    const owner = effectiveProject(view, project, 'networks');
    return findNetwork(view, this.member(), owner, name) ?? findNetwork(view, this.member(), DEFAULT_PROJECT, name);
  }

  private async attachmentOf(network: NetworkRecord): Promise<NicAttachment> {
    const { id, name, config } = requireAttachable(network);
    const parent = hostNameOf(network);
    const mtu = config['bridge.mtu'] ?? '';
    if (capabilitiesOf(network).hostInterface === 'none')
      return { parent: '', mtu: Number(mtu || '1500'), network: name, hairpin: false, ovn: { ...this.ovn.integration(), network: id } };
    if (usesOpenVSwitch(config)) {
      const openVSwitch = this.ovn.openVSwitch().addresses;
      return { parent: name, mtu: mtu === '' ? await mtuOf(name) : Number(mtu), network: name, hairpin: false, openVSwitch };
    }
    const forwards = this.store
      .readNow((view) => listNetworkForwards(view, id))
      .filter(({ member }) => member === '' || member === this.member());
    const hasListeners = forwards.length > 0 || this.store.readNow((view) => listLoadBalancers(view, id)).length > 0;
    // ACLs of a mesh network turn bridge netfilter on for its bridge.
    const isFiltered = capabilitiesOf(network).portsInDatabase && Boolean(config['security.acls']);
    const hairpin = hasListeners && (isFiltered || (await filtersBridges(4)) || (await filtersBridges(6)));
    // The MTU of a mesh network follows the members' interfaces. A tap device or a hot-plugged NIC would get 1500.
    const followed = capabilitiesOf(network).portsInDatabase ? await mtuOf(parent) : undefined;
    const mesh = { isEnclosed: isFalse(config['ipv4.routing']), hasNat: isTrue(config['ipv4.nat']) };
    const attachment = { parent, mtu: mtu === '' ? followed : Number(mtu), network: name, hairpin };
    return capabilitiesOf(network).portsInDatabase ? { ...attachment, mesh } : attachment;
  }

  private named(view: View, project: string, name: string): NetworkRecord {
    const owner = effectiveProject(view, project, 'networks');
    try {
      return getNetwork(view, this.member(), owner, name);
    } catch (error) {
      throw faultFrom(`Failed to load network ${quote(name)} for project ${quote(owner)}`, error);
    }
  }
}

function filtersVlans(bridge: string): boolean {
  const file = `/sys/class/net/${bridge}/bridge/vlan_filtering`;
  return existsSync(file) && readFileSync(file, 'utf8').trim() === '1';
}

const describesParent = (network: NetworkRecord): boolean => capabilitiesOf(network).hostInterface === 'parent';

/** @throws Fault for a network that cannot take NICs as ports */
function requireAttachable(network: NetworkRecord): NetworkRecord {
  if (describesParent(network)) throw notImplemented(`network type ${network.type}`);
  return requireCreated(network);
}

function requireCreated(network: NetworkRecord): NetworkRecord {
  if (network.state !== 'created') throw invalid('Specified network is not fully created');
  return network;
}

const filled = (options: Device): Device => Object.fromEntries(Object.entries(options).filter(([, value]) => value !== ''));

/** Undefined if the interface has disappeared. The driver reports that when it attaches the NIC. */
async function mtuOf(name: string): Promise<number | undefined> {
  const text = await readFile(`/sys/class/net/${name}/mtu`, 'utf8').catch(() => '');
  return text === '' ? undefined : Number(text);
}
