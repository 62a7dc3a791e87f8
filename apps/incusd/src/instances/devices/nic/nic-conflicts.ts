import { conflict, faultFrom } from '@incus/base/fault.js';
import { quote } from '@incus/api/values/go-text.js';
import { instancesWithAddresses } from '@incus/db/repositories/nic-addresses.repository.js';
import type { InstanceRecord } from '@incus/db/repositories/instances.repository.js';
import { findNetwork, type NetworkRecord } from '@incus/db/repositories/networks.repository.js';
import { effectiveProject } from '@incus/db/repositories/projects.repository.js';
import type { View } from '@incus/db/store/store.js';
import { formatIp, parseIp } from '@incus/drivers/network/addresses/ip-address.js';
import { DEFAULT_PROJECT } from '../../../access/caller.js';
import { type DeviceEntry, devicesOfType } from '../../core/device-selectors.js';
import { capabilitiesOf } from '@incus/drivers/network/registry.js';

type Device = Readonly<Record<string, string>>;

/**
 * Interfaces of a bridge on one member, or of an OVN network, must not share an address. As in Incus, instances may be made
 * with what others have (copied, or brought back from a backup), but neither started with it nor given it later.
 *
 * @param isRival Whether it matters what another instance has.
 * @param attempted What is done with a device, as the message says it; undefined: it stays as it is.
 * @param together Instances that change with it, as they are about to be.
 * @throws Fault `conflict`, naming the device
 */
export function refuseTakenAddresses(
  view: View,
  instance: InstanceRecord,
  isRival: (other: InstanceRecord) => boolean,
  attempted: (device: string) => 'start' | 'add' | 'update' | undefined,
  together: readonly InstanceRecord[] = [],
): void {
  for (const [name, nic] of bridgedNics(instance)) {
    const verb = attempted(name);
    const taken = verb === undefined ? undefined : takenAddress(view, instance, isRival, [name, nic], together);
    if (taken !== undefined)
      throw faultFrom(`Failed ${verb} validation for device ${quote(name)}`, conflict(`${taken} already defined on another NIC`));
  }
}

/**
 * Two interfaces of an instance on one network would have one name in its DNS.
 *
 * @param attempted What is done with a device that comes to its network, as the message says it; undefined: it is there already.
 * @throws Fault `conflict`, naming both devices
 */
export function refuseSharedName(view: View, instance: InstanceRecord, attempted: (device: string) => 'start' | 'add' | undefined): void {
  const nics = bridgedNics(instance).filter(([, nic]) => (nic['vlan'] ?? '') === '');
  for (const [name, nic] of nics) {
    const verb = attempted(name);
    if (verb === undefined) continue;
    const network = networkOf(view, instance.project, nic);
    const other = nics.find(([device, theirs]) => device !== name && networkOf(view, instance.project, theirs) === network);
    if (other === undefined || !hasNames(view, instance, network)) continue;
    const pair = `${quote(name)} and ${quote(other[0])}`;
    const error = `Instance DNS name ${quote(instance.name)} conflict between ${pair} because both are connected to same network`;
    throw faultFrom(`Failed ${verb} validation for device ${quote(name)}`, conflict(error));
  }
}

function managed(view: View, { location }: InstanceRecord, network: string): NetworkRecord | undefined {
  const slash = network.indexOf('/');
  return findNetwork(view, location, network.slice(0, slash), network.slice(slash + 1));
}

function hasNames(view: View, instance: InstanceRecord, network: string): boolean {
  const found = managed(view, instance, network);
  return found !== undefined && found.config['dns.mode'] !== 'none';
}

/** @returns What it is and how it is written */
function takenAddress(
  view: View,
  instance: InstanceRecord,
  isRival: (other: InstanceRecord) => boolean,
  [name, nic]: DeviceEntry,
  together: readonly InstanceRecord[],
): string | undefined {
  const own = addressesOf(instance, name, nic);
  if (own.size === 0) return undefined;
  const network = networkOf(view, instance.project, nic);
  const uuid = instance.config['volatile.uuid'];
  const found = managed(view, instance, network);
  const isOverlay = found !== undefined && capabilitiesOf(found).spansMembers;
  const stored = instancesWithAddresses(view, isOverlay ? undefined : instance.nodeId, [...own.keys()]);
  const changing = together.filter(({ nodeId }) => isOverlay || nodeId === instance.nodeId);
  const others = [...new Map([...stored, ...changing].map((other) => [other.id, other])).values()]
    // On its way to another project or member it is there twice.
    .filter((other) => other.id !== instance.id && (uuid === undefined || other.config['volatile.uuid'] !== uuid) && isRival(other));
  for (const other of [instance, ...others])
    for (const [device, theirs] of bridgedNics(other)) {
      if (other === instance && device === name) continue;
      // VLANs of nested interfaces end at the switch of OVN.
      const isApart = !isOverlay && (theirs['vlan'] ?? '') !== (nic['vlan'] ?? '');
      if (isApart || networkOf(view, other.project, theirs) !== network) continue;
      const shared = [...addressesOf(other, device, theirs).keys()].find((address) => own.has(address));
      if (shared !== undefined) return own.get(shared);
    }
  return undefined;
}

const bridgedNics = ({ expandedDevices }: InstanceRecord): DeviceEntry[] =>
  devicesOfType(expandedDevices, 'nic').filter(([, nic]) => (nic['network'] ?? '') !== '' || nic['nictype'] === 'bridged');

/** Bridges belong to the default project, whatever the instance's project has of its own. */
const networkOf = (view: View, project: string, nic: Device): string =>
  (nic['network'] ?? '') === ''
    ? `${DEFAULT_PROJECT}/${nic['parent']}`
    : `${effectiveProject(view, project, 'networks')}/${nic['network']}`;

/** In the one form that an address is compared in, with what a message says of it. */
function addressesOf(instance: InstanceRecord, name: string, nic: Device): Map<string, string> {
  const addresses = new Map<string, string>();
  const hwaddr = (nic['hwaddr'] || instance.expandedConfig[`volatile.${name}.hwaddr`] || '').toLowerCase();
  if (hwaddr !== '') addresses.set(hwaddr, `MAC address ${quote(hwaddr)}`);
  for (const key of ['ipv4.address', 'ipv6.address']) {
    const ip = parseIp(nic[key] ?? '');
    if (ip !== undefined) addresses.set(formatIp(ip), `IP address ${quote(formatIp(ip))}`);
  }
  return addresses;
}
