import { compareAddresses, networkAddress, parseCidr, parseIp } from '../values/address.js';
import type { ConfigMap } from '../values/config-map.js';
import { findNetworkTypeFacts, usesOpenVSwitch } from '../networks/network-types.js';
import { isTrue, quote } from '../values/go-text.js';
import { hostAddressError } from '../values/host-address.js';
import { cardSelectorError, selectsCard } from './card-selectors.js';
import type { NicKind } from './device-config-keys.js';
import type { DeviceContext, NetworkFacts, Subject } from './device-context.js';
import { burstError, disciplineError } from './nic-queues.js';
import { isSame, optionError } from './option-checks.js';

export function checkNic(kind: NicKind, subject: Subject, context: DeviceContext): string | undefined {
  const { name, device } = subject;
  switch (kind) {
    case 'nic-bridged':
      return bridgedError(subject, context) ?? nicError(kind, subject, context) ?? gatewayError(device) ?? aliasesError(subject, context);
    case 'nic-ipvlan':
      return nicError(kind, subject, context) ?? (isSame(device, context.stored?.[name]) ? undefined : ipvlanError(device));
    case 'nic-ovn':
      return nicError(kind, subject, context) ?? ovnError(subject, context) ?? promiscuousError(device) ?? gatewayError(device);
    case 'nic-sriov':
      return nicError(kind, subject, context) ?? cardSelectorError(device);
    default:
      return nicError(kind, subject, context);
  }
}

/** The options that a NIC cannot have together with `network`, because the network sets them. */
const DECIDED_BY_NETWORK: Readonly<Partial<Record<NicKind, readonly string[]>>> = {
  'nic-bridged': ['nictype', 'parent', 'mtu'],
  'nic-macvlan': ['nictype', 'parent', 'mtu', 'vlan', 'gvrp', 'mode'],
  'nic-physical': ['nictype', 'parent', 'mtu', 'vlan', 'gvrp'],
  'nic-sriov': ['nictype', 'parent', 'mtu', 'vlan'],
  'nic-ovn': ['mtu'],
};

const NEEDS_PARENT: ReadonlySet<NicKind> = new Set(['nic-bridged', 'nic-macvlan', 'nic-physical', 'nic-sriov', 'nic-ipvlan']);

function nicError(kind: NicKind, subject: Subject, context: DeviceContext): string | undefined {
  const { device, nicNames } = subject;
  if (device.network) {
    const banned = DECIDED_BY_NETWORK[kind]?.find((option) => device[option]);
    if (banned !== undefined) return `Cannot use ${quote(banned)} property in conjunction with "network" property`;
    if (!subject.mayBeOutdated && context.findNetwork(device.network)?.status !== 'Created')
      return 'Specified network is not fully created';
  } else if (NEEDS_PARENT.has(kind) && !device.parent && !(kind === 'nic-sriov' && selectsCard(device))) {
    return 'Invalid value for device option "parent": Required value';
  } else if (kind === 'nic-ovn') {
    return 'Invalid value for device option "network": Required value';
  }
  const error = optionError(subject, context) ?? burstError(device, kind !== 'nic-ovn') ?? disciplineError(device, context.instanceType);
  if (error !== undefined) return error;
  if (kind === 'nic-routed') {
    const lonely = ['ipv4', 'ipv6'].find((family) => device[`${family}.routes`] && !device[`${family}.address`]);
    if (lonely !== undefined) return `${lonely}.routes requires ${lonely}.address to be set`;
    if (!device.parent && device.vlan) return 'The vlan setting can only be used when combined with a parent interface';
  }
  // A profile is not checked against itself: which of its devices an instance gets is not known yet.
  if (context.instanceType === '' || (nicNames.get(device.name ?? '') ?? 0) < 2) return undefined;
  return `Invalid value for device option "name": Duplicate NIC name detected ${quote(device.name ?? '')}`;
}

const FIREWALL_FLAGS = ['security.ipv4_filtering', 'security.ipv6_filtering', 'security.mac_filtering', 'security.port_isolation'];

export const openVSwitchRefusal = (option: string, bridge: string): string =>
  `${quote(option)} has no effect on ${quote(bridge)}, which is a bridge of Open vSwitch. Unset it, or use a Linux bridge or OVN`;

function bridgedError(subject: Subject, context: DeviceContext): string | undefined {
  const { device } = subject;
  const network = context.findNetwork(device.network || device.parent || '');
  const error =
    (subject.mayBeOutdated ? undefined : unfitAddressError(device, network)) ??
    (network && (staticAddressError(device, network, 4) ?? staticAddressError(device, network, 6)));
  const hostError = error ?? deadAddressError(subject, network, context) ?? (network && refusedOptionError(device, network));
  if (hostError !== undefined) return hostError;
  if (network !== undefined && usesOpenVSwitch(network.config)) {
    const option = device['security.acls'] ? 'security.acls' : FIREWALL_FLAGS.find((flag) => isTrue(device[flag]));
    if (option !== undefined) return openVSwitchRefusal(option, network.name);
  } else if (network !== undefined) {
    if (device.vlan === '0') return 'VLAN ID 0 is not allowed for native Linux bridges';
    const tagged = (device['vlan.tagged'] ?? '').split(',').map((id) => id.trim());
    if (tagged.some((id) => /^0(-|$)/.test(id))) return 'VLAN tagged ID 0 is not allowed for native Linux bridges';
  }
  const isFiltered = isTrue(device['security.ipv4_filtering']) || isTrue(device['security.ipv6_filtering']);
  if (isFiltered && (device.vlan || device['vlan.tagged'])) return 'IP filtering cannot be used with VLAN filtering';
  const acls = aclsError(subject, network, context);
  if (acls !== undefined) return acls;
  const twice = (device['vlan.tagged'] ?? '').split(',').find((id) => id.trim() !== '' && id.trim() === device.vlan);
  if (twice === undefined) return undefined;
  return `Invalid value for device option "vlan.tagged": Tagged VLAN ID ${quote(twice.trim())} cannot be the same as untagged VLAN ID`;
}

function aliasesError({ device, mayBeOutdated }: Subject, context: DeviceContext): string | undefined {
  if (!device['dns.aliases'] || mayBeOutdated) return undefined;
  const name = device.network || device.parent || '';
  const network = context.findNetwork(name);
  if (network?.type !== 'mesh') return `"dns.aliases" is not supported on ${quote(name)}. Unset it, or use a mesh network`;
  return network.config['dns.mode'] === 'none' ? `"dns.aliases" needs DNS, but network ${quote(name)} has dns.mode=none` : undefined;
}

function refusedOptionError(device: Readonly<ConfigMap>, { name, type }: NetworkFacts): string | undefined {
  const isSet = (option: string): boolean => (FIREWALL_FLAGS.includes(option) ? isTrue(device[option]) : Boolean(device[option]));
  const option = findNetworkTypeFacts(type)?.refusedNicOptions?.find(isSet);
  return option && `${quote(option)} is not supported on ${quote(name)}, which is a ${type} network. Unset it, or use a bridge`;
}

/** Addresses are fixed for both families or for none: OVN has one entry for both. */
function ovnError(subject: Subject, context: DeviceContext): string | undefined {
  const { device } = subject;
  const nesting = context.instanceType === '' ? undefined : nestingError(subject);
  if (nesting !== undefined) return nesting;
  const network = context.findNetwork(device.network ?? '');
  if (network === undefined) return undefined;
  for (const family of [4, 6] as const) {
    const key = `ipv${family}.address`;
    const address = parseIp(withoutPrefix(device[key] ?? ''));
    if (address === undefined) continue;
    if (family === 6 && !device['ipv4.address']) return 'Cannot specify "ipv6.address" when "ipv4.address" is not set';
    const gateway = parseCidr(network.config[key] ?? '');
    const outside = subject.mayBeOutdated ? undefined : outsideError(device, network, family);
    if (outside !== undefined) return outside;
    if (gateway !== undefined && compareAddresses(address, gateway.address) === 0)
      return `IP address ${quote(device[key] ?? '')} is assigned to parent managed network device ${quote(device.parent ?? '')}`;
  }
  if ((device['ipv4.address'] === 'none') !== (device['ipv6.address'] === 'none'))
    return "OVN doesn't support disabling IP allocation on only one protocol";
  return aclsError(subject, network, context);
}

const aclsError = ({ device, mayBeOutdated }: Subject, network: NetworkFacts | undefined, context: DeviceContext): string | undefined =>
  device['security.acls'] && !mayBeOutdated ? context.aclsError?.(device['security.acls'], network) : undefined;

/** The address of a NIC, which has a prefix length if it is set inside an application container. */
export const withoutPrefix = (address: string): string => address.split('/', 1)[0] ?? '';

function gatewayError(device: Readonly<ConfigMap>): string | undefined {
  const family = ['ipv4', 'ipv6'].find((name) => parseIp(device[`${name}.gateway`] ?? '') && !device[`${name}.address`]?.includes('/'));
  return family === undefined ? undefined : `"${family}.gateway" requires "${family}.address" to be set to a CIDR value`;
}

/** Subnets and gateways are for mode `l2`, routing tables of the host for `l3s`. */
function ipvlanError(device: Readonly<ConfigMap>): string | undefined {
  const families = ['ipv4', 'ipv6'];
  if (device.mode === 'l2')
    return families.some((family) => device[`${family}.host_table`]) ? 'host_table option cannot be used in l2 mode' : undefined;
  const isOnLink = families.some(
    (family) => device[`${family}.address`]?.includes('/') === true || parseIp(device[`${family}.gateway`] ?? '') !== undefined,
  );
  return isOnLink ? 'Addresses with a prefix length, and addresses of gateways, need mode=l2' : undefined;
}

/** A filtered port of OVN gets only packets for its own addresses. */
function promiscuousError(device: Readonly<ConfigMap>): string | undefined {
  const filter = ['mac', 'ipv4', 'ipv6'].map((kind) => `security.${kind}_filtering`).find((option) => isTrue(device[option]));
  return filter !== undefined && isTrue(device['security.promiscuous'])
    ? `Cannot use ${quote(filter)} with "security.promiscuous"`
    : undefined;
}

/** Rules for `nested`, which names the NIC that carries this one. The carrier may come from a profile. */
function nestingError({ device, all }: Subject): string | undefined {
  if (!device.nested) return device.vlan ? 'Specifying a VLAN requires that this NIC be nested' : undefined;
  if (!device.vlan) return 'VLAN must be specified with a nested NIC';
  const carrier = all[device.nested];
  if (carrier?.type !== 'nic' || carrier.nested) return `Instance does not have a NIC called ${quote(device.nested)} for nesting under`;
  return carrier.network === device.network ? undefined : 'The nested parent NIC must be connected to same network as this NIC';
}

function unmanagedError(device: Readonly<ConfigMap>): string | undefined {
  for (const family of [4, 6] as const) {
    const address = device[`ipv${family}.address`];
    const isFiltered = isTrue(device[`security.ipv${family}_filtering`]);
    if (isFiltered && !address) {
      return `IPv${family} filtering requires a manually specified ipv${family}.address when using an unmanaged parent bridge`;
    }
    if (!isFiltered && address && !address.includes('/'))
      return `Cannot use manually specified ipv${family}.address when using unmanaged parent bridge`;
  }
  return undefined;
}

/** An address that no host can have. An existing address, or one from a profile, is checked where it is set. */
function deadAddressError(
  { name, device, own, mayBeOutdated }: Subject,
  network: NetworkFacts | undefined,
  { existing, isArriving }: DeviceContext,
): string | undefined {
  if (own[name] === undefined || isArriving === true || mayBeOutdated) return undefined;
  for (const key of ['ipv4.address', 'ipv6.address']) {
    const text = device[key] ?? '';
    const address = text === existing?.[name]?.[key] ? undefined : parseIp(withoutPrefix(text));
    const error = address === undefined ? undefined : hostAddressError(address, parseCidr(network?.config[key] ?? ''));
    if (error !== undefined) return `Invalid value for device option ${quote(key)}: ${quote(text)} reaches no instance: ${error}`;
  }
  return undefined;
}

/**
 * For a NIC on a bridge or an OVN network: an address that was valid once stops being so when its network changes.
 * @param network Undefined for an unmanaged bridge.
 */
export function unfitAddressError(device: Readonly<ConfigMap>, network: NetworkFacts | undefined): string | undefined {
  if (network === undefined) return unmanagedError(device);
  const errorOf = findNetworkTypeFacts(network.type)?.nicType === 'ovn' ? outsideError : unservedError;
  return errorOf(device, network, 4) ?? errorOf(device, network, 6);
}

function outsideError(device: Readonly<ConfigMap>, network: NetworkFacts, family: 4 | 6): string | undefined {
  const key = `ipv${family}.address`;
  const [address, gateway] = [parseIp(withoutPrefix(device[key] ?? '')), parseCidr(network.config[key] ?? '')];
  if (address === undefined) return undefined;
  const isInside =
    gateway !== undefined &&
    compareAddresses(networkAddress({ address, prefixLength: gateway.prefixLength }), networkAddress(gateway)) === 0;
  return isInside ? undefined : notWithin(device[key] ?? '', network);
}

const notWithin = (address: string, { name }: NetworkFacts): string =>
  `Device IP address ${quote(address)} not within network ${quote(name)} subnet`;

/** A fixed address must be one the network's DHCP can give out, unless it only serves to filter others. One in CIDR form needs no DHCP. */
function unservedError(device: Readonly<ConfigMap>, network: NetworkFacts, family: 4 | 6): string | undefined {
  const key = `ipv${family}.address`;
  const address = device[key];
  if (!address) return undefined;
  const isFiltered = isTrue(device[`security.ipv${family}_filtering`]);
  const gateway = parseCidr(network.config[key] ?? '');
  const hasDhcp = gateway !== undefined && !['false', '0', 'no', 'off'].includes((network.config[`ipv${family}.dhcp`] ?? '').toLowerCase());
  const isStateful = family === 4 || isTrue(network.config['ipv6.dhcp.stateful']);
  if ((!hasDhcp || !isStateful) && !isFiltered && !address.includes('/')) {
    return family === 4
      ? `Cannot specify "ipv4.address" when DHCP is disabled (unless using security.ipv4_filtering) on network ${quote(network.name)}`
      : `Cannot specify "ipv6.address" when DHCP or "ipv6.dhcp.stateful" are disabled (unless using security.ipv6_filtering) on network ${quote(network.name)}`;
  }
  if (!hasDhcp || address === 'none') return undefined;
  return parseIp(withoutPrefix(address)) === undefined ? notWithin(address, network) : outsideError(device, network, family);
}

function staticAddressError(device: Readonly<ConfigMap>, network: NetworkFacts, family: 4 | 6): string | undefined {
  const key = `ipv${family}.address`;
  const address = device[key] ?? '';
  if (address === 'none' && !isTrue(device[`security.ipv${family}_filtering`]))
    return `Cannot have ${key} as none unless using security.ipv${family}_filtering`;
  const [ip, gateway] = [parseIp(withoutPrefix(address)), parseCidr(network.config[key] ?? '')];
  if (ip === undefined || gateway === undefined || compareAddresses(ip, gateway.address) !== 0) return undefined;
  return `IP address ${quote(address)} is assigned to parent managed network device ${quote(device.parent ?? network.name)}`;
}
