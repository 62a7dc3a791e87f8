import { readFile } from 'node:fs/promises';
import { existsSync } from 'node:fs';
import { Inject, Injectable } from '@nestjs/common';
import { faultFrom, invalid, notImplemented } from '@incus/base/fault.js';
import { isTrue, quote } from '@incus/api/values/go-text.js';
import type { InstanceStateNetworkAddress } from '@incus/api/instances/instance-state.js';
import { listNetworkForwards } from '@incus/db/repositories/network-forwards.repository.js';
import { findNetwork, getNetwork, type NetworkRecord } from '@incus/db/repositories/networks.repository.js';
import { effectiveProject } from '@incus/db/repositories/projects.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { aclPolicy } from '@incus/drivers/network/firewall/acl-rules.js';
import { filtersBridges } from '@incus/drivers/network/bridge/bridge-netfilter.js';
import type { NicRelease, NicReservation, ReservedAddresses } from '@incus/drivers/network/driver.js';
import { hostInterfaceType } from '@incus/drivers/network/links/host-interfaces.js';
import { OvnDriver } from '@incus/drivers/network/ovn/ovn.driver.js';
import { isParentNetworkType } from '@incus/drivers/network/parent/parent-rules.js';
import { allowedNets, type NicRules, wantsFilter } from '@incus/drivers/network/firewall/nic-filter.js';
import { canonicalConfig } from '@incus/drivers/network/addresses/canonical-values.js';
import { DEFAULT_PROJECT } from '../access/caller.js';
import { type MemberName, MemberNameOf } from '../member/member-name.js';
import { StoreOf } from '../store.port.js';
import { AddressSetsHere } from './rules/address-sets-here.js';
import { namedAcls } from './rules/named-acls.js';
import { type NetworkDrivers, NetworkDriversOf, networkDriver } from './network-drivers.port.js';
import { NetworkSpecs } from './reconcile/network-specs.js';
import { OvnSettings } from './ovn/ovn-settings.js';
import type { NicAttachment, NicAttachments } from './nic-attachments.port.js';

type Device = Readonly<Record<string, string>>;

/** What instances get from the networks they are on. */
@Injectable()
export class NicAttachmentsService implements NicAttachments {
  constructor(
    @StoreOf private readonly store: Store,
    @NetworkDriversOf private readonly drivers: NetworkDrivers,
    @MemberNameOf private readonly member: MemberName,
    @Inject(NetworkSpecs) private readonly specs: NetworkSpecs,
    @Inject(OvnSettings) private readonly ovn: OvnSettings,
    @Inject(AddressSetsHere) private readonly sets: AddressSetsHere,
  ) {}

  onHost(project: string, device: Device): Device {
    return canonicalConfig(this.withParent(project, device));
  }

  private withParent(project: string, device: Device): Device {
    const { network: name = '', ...own } = device;
    if (name === '') return device;
    const network = this.store.readNow((view) => findNetwork(view, this.member(), effectiveProject(view, project, 'networks'), name));
    if (network === undefined || !isParentNetworkType(network.type)) return device;
    const { parent = '', vlan = '', mtu = '', gvrp = '' } = network.config;
    // A bridge cannot be given away: instances become its ports.
    const isBridge = network.type === 'physical' && existsSync(`/sys/class/net/${parent}/bridge`);
    return { ...own, nictype: isBridge ? 'bridged' : network.type, ...filled({ parent, vlan, mtu, gvrp }) };
  }

  async managedNetwork(project: string, device: Device): Promise<string | undefined> {
    if ((device['network'] ?? '') !== '') {
      const isOnHost = this.withParent(project, device) !== device;
      return isOnHost ? undefined : (await this.attachment(project, device)).network;
    }
    const parent = device['parent'] ?? '';
    if (parent === '') return undefined;
    const network = await this.store.read((view) => findNetwork(view, this.member(), DEFAULT_PROJECT, parent));
    return network === undefined || isParentNetworkType(network.type) ? undefined : requireAttachable(network).name;
  }

  async attachment(project: string, device: Device): Promise<NicAttachment> {
    const name = device['network'] ?? '';
    if (name !== '') {
      const network = await this.store.read((view) => this.named(view, project, name));
      return this.attachmentOf(network);
    }
    const parent = device['parent'] ?? '';
    if (parent === '') throw invalid('Invalid value for device option "parent": Required value');
    // Bridges belong to the default project, whatever the instance's project has of its own.
    const network = await this.store.read((view) => findNetwork(view, this.member(), DEFAULT_PROJECT, parent));
    if (network !== undefined && !isParentNetworkType(network.type)) return this.attachmentOf(network);
    if ((await hostInterfaceType(parent)) === undefined) throw invalid(`Parent device ${quote(parent)} doesn't exist`);
    return { parent, mtu: await mtuOf(parent), network: undefined, hairpin: false };
  }

  async leased(project: string, device: Device, nic: NicReservation): Promise<InstanceStateNetworkAddress[]> {
    const name = await this.managedNetwork(project, device);
    const network = name === undefined ? undefined : await this.store.read((view) => this.bridged(view, project, name));
    if (network === undefined) return [];
    const known = { ...nic, hostname: '', ipv4: undefined, ipv6: undefined };
    const leases = await networkDriver(this.drivers, network.type).leases(network, [known], this.member());
    return leases
      .filter((lease) => lease.hwaddr === nic.hwaddr && !lease.address.includes(':'))
      .map(({ address }) => ({ family: 'inet', address, netmask: network.config['ipv4.address']?.split('/')[1] ?? '', scope: 'global' }));
  }

  async reserve(project: string, network: string, nic: NicReservation): Promise<ReservedAddresses> {
    const found = await this.store.read((view) => this.bridged(view, project, network));
    if (found === undefined) throw invalid(`Failed to load network ${quote(network)} for project ${quote(project)}: Network not found`);
    if (found.type === 'ovn') return nic;
    return networkDriver(this.drivers, found.type).reserve(this.specs.of(found), nic);
  }

  async rules(project: string, device: Device, nic: NicReservation): Promise<NicRules | undefined> {
    if (!wantsFilter(device)) return undefined;
    const network = await this.managedNetwork(project, device);
    // OVN carries them out itself.
    if (network !== undefined && (await this.store.read((view) => this.bridged(view, project, network)))?.type === 'ovn') return undefined;
    const reserved = network === undefined || (nic.pin ?? []).length === 0 ? nic : await this.reserve(project, network, nic);
    // Where no address can be had, none may be used.
    const fixed = { ...device, 'ipv4.address': reserved.ipv4 ?? 'none', 'ipv6.address': reserved.ipv6 ?? 'none' };
    const lists = await this.store.read((view) => namedAcls(view, effectiveProject(view, project, 'networks'), device['security.acls']));
    await this.sets.require('bridge', lists);
    return {
      macFiltering: isTrue(device['security.mac_filtering']),
      ipv4: allowedNets(fixed, 4),
      ipv6: allowedNets(fixed, 6),
      acl: lists.length === 0 ? undefined : aclPolicy(nic.device, lists, device),
    };
  }

  async release(project: string, network: string, nic: NicRelease): Promise<void> {
    const found = await this.store.read((view) => this.bridged(view, project, network));
    if (found !== undefined && found.type !== 'ovn') await networkDriver(this.drivers, found.type).release(found, nic);
  }

  admitPort(project: string, network: string, nic: NicReservation): Promise<void> {
    return this.onOvn(project, network, (driver, found) => driver.admit(this.specs.of(found), nic));
  }

  writePort(project: string, network: string, nic: NicReservation): Promise<void> {
    return this.onOvn(project, network, (driver, found) => driver.reserve(this.specs.of(found), nic));
  }

  removePort(project: string, network: string, nic: NicRelease): Promise<void> {
    return this.onOvn(project, network, (driver, found) => driver.release(found, nic));
  }

  private async onOvn(project: string, name: string, work: (driver: OvnDriver, network: NetworkRecord) => Promise<unknown>): Promise<void> {
    const network = this.store.readNow((view) => this.bridged(view, project, name));
    const driver = network?.type === 'ovn' ? networkDriver(this.drivers, network.type) : undefined;
    if (network !== undefined && driver instanceof OvnDriver) await work(driver, network);
  }

  /** By name first in the networks the project uses, then among the default project's, where a `parent` is looked for. */
  private bridged(view: Parameters<typeof findNetwork>[0], project: string, name: string): NetworkRecord | undefined {
    const owner = effectiveProject(view, project, 'networks');
    return findNetwork(view, this.member(), owner, name) ?? findNetwork(view, this.member(), DEFAULT_PROJECT, name);
  }

  private async attachmentOf(network: NetworkRecord): Promise<NicAttachment> {
    const { id, name, type, config } = requireAttachable(network);
    const mtu = config['bridge.mtu'] ?? '';
    if (type === 'ovn')
      return { parent: '', mtu: Number(mtu || '1500'), network: name, hairpin: false, ovn: { ...this.ovn.integration(), network: id } };
    const forwards = this.store
      .readNow((view) => listNetworkForwards(view, id))
      .filter(({ member }) => member === '' || member === this.member());
    const hairpin = forwards.length > 0 && ((await filtersBridges(4)) || (await filtersBridges(6)));
    return { parent: name, mtu: mtu === '' ? undefined : Number(mtu), network: name, hairpin };
  }

  private named(view: Parameters<typeof findNetwork>[0], project: string, name: string): NetworkRecord {
    const owner = effectiveProject(view, project, 'networks');
    try {
      return getNetwork(view, this.member(), owner, name);
    } catch (error) {
      throw faultFrom(`Failed to load network ${quote(name)} for project ${quote(owner)}`, error);
    }
  }
}

/** @throws Fault for a network that nothing can be attached to. */
function requireAttachable(network: NetworkRecord): NetworkRecord {
  if (network.type !== 'bridge' && network.type !== 'ovn') throw notImplemented(`network type ${network.type}`);
  return requireCreated(network);
}

function requireCreated(network: NetworkRecord): NetworkRecord {
  if (network.state !== 'created') throw invalid('Specified network is not fully created');
  return network;
}

const filled = (options: Device): Device => Object.fromEntries(Object.entries(options).filter(([, value]) => value !== ''));

/** An interface may go away while it is looked at; whoever attaches to it says so. */
async function mtuOf(name: string): Promise<number | undefined> {
  const text = await readFile(`/sys/class/net/${name}/mtu`, 'utf8').catch(() => '');
  return text === '' ? undefined : Number(text);
}
