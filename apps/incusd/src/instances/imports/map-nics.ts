/** The NICs of an imported instance. */
import { invalid } from '@incus/base/fault.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { isTrue, quote } from '@incus/api/values/go-text.js';
import type { GuestNic } from '@incus/drivers/image/parsers/guest.js';
import { devicesOfType } from '../core/device-selectors.js';
import { type Mapping, mapSetting, obstacleTo, optionsText } from './map-settings.js';
import { nicRules } from '@incus/api/devices/device-config-keys.js';
import { contains, formatIp } from '@incus/drivers/network/addresses/ip-address.js';
import { networkProblem, reachOf, staticAddresses } from './nic-reach.js';
import type { NicTarget, NicTargets } from './nic-targets.js';
import { merged } from '../exports/import-overrides.js';

/**
 * Only one network of the source goes to the fallback: the import never joins networks that were separate.
 * @param sourceNetworks Those of all guests of the source.
 * @returns The names of the devices by the IDs of their NICs.
 */
export function mapNics(mapping: Mapping, targets: NicTargets, sourceNetworks: readonly string[]): Map<string, string> {
  const { guest, report, devices, overrides } = mapping;
  const { named, isChosen, fallback, profileDevices } = targets;
  const unnamed = sourceNetworks.find((network) => named(network) === undefined);
  const isSameAsFallback = (network: string): boolean =>
    optionsText(named(network)?.options ?? {}) === optionsText(fallback?.options ?? {});
  const spare = sourceNetworks.some(isSameAsFallback) ? undefined : fallback;
  const [deviceOf, occupied] = [new Map<string, string>(), new Set<string>()];
  for (const [name] of devicesOfType(profileDevices, 'nic')) devices[name] = { type: 'none' };
  for (const [index, nic] of guest.nics.entries()) {
    const target = named(nic.network) ?? (nic.network === unnamed ? spare : undefined);
    const device = `eth${String(index).padStart(guest.nics.length > 10 ? 2 : 1, '0')}`;
    const given = overrides[device] ?? {};
    // The user has connected it, or left it out.
    const isReplaced = ['type', 'network', 'parent'].some((option) => Object.hasOwn(given, option));
    mapFirewall(mapping, nic, device, given);
    const omit = (why: string): void => {
      report.add([...nic.from, ...(nic.vlan?.from ?? [])], 'omitted', why);
      const addresses = staticAddresses(nic).map(({ text }) => text);
      const message = `${why}, so the guest lacks ${device} (${[nic.network, ...addresses].join(', ')})`;
      const blocks = !nic.isDisconnected && (addresses.length > 0 || guest.nics.length === 1);
      if (!isReplaced) report.raise(networkProblem({ message, blocks }, nic, targets));
    };
    if (target === undefined) {
      omit('The NIC has no network here');
      continue;
    }
    const vlan = given['vlan'] ?? (vlanObstacle(mapping, nic, target) === undefined ? String(nic.vlan?.value ?? '') : '');
    const place = vlan === '' ? soleNicPlace(target, given) : undefined;
    if (place !== undefined && occupied.has(place)) {
      const problem = `A second NIC with ${place} needs dns.mode=none on that network`;
      if (Object.hasOwn(overrides, device)) throw invalid(`Cannot add ${quote(device)}: ${problem}`);
      omit(problem);
      continue;
    }
    if (place !== undefined) occupied.add(place);
    mapNic(
      mapping,
      nic,
      device,
      target,
      isChosen(nic.network) ? undefined : named(nic.network) ? 'the one with the same name' : 'that of the profile',
    );
    deviceOf.set(nic.id, device);
    mapNicOptions(mapping, nic, device, target);
    const final = targets.targetOf(merged(target.options, given));
    if (given['type'] !== 'none' && !nic.isDisconnected)
      for (const finding of reachOf(guest, nic, device, final, vlan)) report.raise(networkProblem(finding, nic, targets, final));
  }
  if (guest.nics.every(({ isDisconnected }) => isDisconnected)) check(mapping, 'The source has no connected NIC');
  return deviceOf;
}

const check = ({ report }: Mapping, message: string): void => report.raise({ topic: 'reachable', blocks: false, message });

/** Without its rules, a guest would offer the network all that they have hidden. @param given The user's options for the device. */
function mapFirewall({ report }: Mapping, { firewall }: GuestNic, device: string, given: ConfigMap): void {
  if (firewall === undefined) return;
  const acls = given['security.acls'];
  if (acls) return report.add(firewall.from, 'changed', `The ACLs of ${device} replace the firewall: ${acls}`);
  report.add(firewall.from, 'omitted', 'Firewall rules are not imported');
  if (given['type'] === 'none') return;
  report.raise({
    topic: 'other',
    blocks: true,
    message: `${device} would lose its Proxmox firewall, whose rules are not imported`,
    x_field: `devices.${device}.security.acls`,
    x_actions: [{ label: 'Write the rules as a network ACL, and give it to the NIC', flag: `--device ${device},security.acls=ACL` }],
  });
}

function vlanObstacle(mapping: Mapping, { vlan }: GuestNic, { hasVlans, kind }: NicTarget): string | undefined {
  if (vlan === undefined) return undefined;
  return hasVlans ? obstacleTo(mapping, nicRules(kind, mapping.guest.type)['vlan'], String(vlan.value)) : 'Its network has no VLANs';
}

/** @returns Undefined unless the NIC ends up in a network that takes only one untagged NIC of an instance. */
function soleNicPlace(target: NicTarget, { type, network }: ConfigMap): string | undefined {
  const isElsewhere = type === 'none' || (network !== undefined && network !== target.options['network']);
  return target.takesOneNic && !isElsewhere ? optionsText(target.options) : undefined;
}

/** @param guessed Which network it got, if the user has not chosen one. */
function mapNic(mapping: Mapping, nic: GuestNic, device: string, target: NicTarget, guessed: string | undefined): void {
  const { report, config, devices } = mapping;
  const { hwaddr, vlan, model } = nic;
  const noVlan = vlanObstacle(mapping, nic, target);
  const isEmulated = model !== 'virtio' && model !== 'veth';
  const options = {
    ...target.options,
    ...nameOf(mapping, nic, device, target),
    ...(isEmulated && { 'io.bus': 'e1000e' }),
    ...(vlan !== undefined && noVlan === undefined && { vlan: String(vlan.value) }),
    ...(nic.isDisconnected && { ['connected' in nicRules(target.kind, mapping.guest.type) ? 'connected' : 'attached']: 'false' }),
  };
  devices[device] = { type: 'nic', ...options };
  const key = `volatile.${device}.hwaddr`;
  const isTaken = hwaddr !== undefined && mapping.isTaken(key, hwaddr);
  // As a volatile key, so that a copy gets its own address.
  if (hwaddr !== undefined && !isTaken) config[key] = hwaddr;
  const address =
    config[key] === undefined ? `a new MAC address${isTaken ? ', because an instance already has this one' : ''}` : `MAC ${config[key]}`;
  const advice = guessed
    ? `. The network is ${guessed}`
    : target.kind === 'nic-macvlan'
      ? '. The LAN reaches it, but this server does not'
      : '';
  const isSame = !isTaken && guessed === undefined && target.kind !== 'nic-macvlan' && (!isEmulated || model === 'e1000e');
  const from = [...nic.from, ...(noVlan === undefined ? (vlan?.from ?? []) : [])];
  report.add(from, isSame ? 'mapped' : 'changed', `The NIC ${device}: ${optionsText(options)}, ${address}${advice}`);
  report.sets(device);
  if (isTaken) check(mapping, `${device} has a new MAC address, because an instance has the old one. Give the two different IP addresses`);
  if (vlan === undefined || noVlan === undefined) return;
  if (target.vlan === String(vlan.value)) return report.add(vlan.from, 'mapped', `The network of ${device} is in this VLAN`);
  const message = `${device} is no longer in VLAN ${vlan.value}. ${noVlan}`;
  report.add(vlan.from, 'omitted', message);
  check(mapping, message);
}

/** The option that keeps the name which the guest knows. */
function nameOf(mapping: Mapping, { name }: GuestNic, device: string, { kind }: NicTarget): ConfigMap {
  const { guest, devices, hasNicSlots } = mapping;
  if (guest.type === 'container') return name === undefined ? {} : { name };
  if (guest.isWindows?.value === true) {
    check(mapping, `Windows takes ${device} for a new adapter. If it had a static address, set that again`);
    return {};
  }
  const isFree = !Object.values(devices).some((other) => other['io.name'] === name);
  if (name !== undefined && hasNicSlots && isFree && obstacleTo(mapping, nicRules(kind, guest.type)['io.name'], name) === undefined)
    return { 'io.name': name };
  if (!mapping.overrides[device]?.['io.name'])
    check(
      mapping,
      `${device} gets a new name in Linux. If the guest's settings have the old one, such as ${name ?? 'ens192'}, set io.name of the NIC to it`,
    );
  return {};
}

function mapNicOptions(mapping: Mapping, nic: GuestNic, device: string, target: NicTarget): void {
  const { guest, report, devices } = mapping;
  for (const option of nic.options ?? []) {
    if (option.key !== 'mtu' || target.options['network'] === undefined)
      mapSetting(mapping, option, nicRules(target.kind, guest.type)[option.key], device);
    else report.add(option.from, 'omitted', `The network ${quote(target.name)} decides it, with its key bridge.mtu or mtu`);
  }
  // A filter lets only the address of the NIC pass.
  for (const { ip } of staticAddresses(nic))
    if (isTrue(target.options[`security.ipv${ip.family}_filtering`]) && target.addresses.some((subnet) => contains(subnet, ip)))
      devices[device] = { ...devices[device], [`ipv${ip.family}.address`]: formatIp(ip) };
}
