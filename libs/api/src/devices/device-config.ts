import { Fault, faultFrom, invalid, notFound, notImplemented } from '@incus/base/fault.js';
import { memoized } from '@incus/base/memoized.js';

import { compareAddresses, networkAddress, parseCidr, parseIp } from '../values/address.js';
import type { ConfigMap, DevicesMap } from '../values/config-map.js';
import { DEVICE_INSTANCE_TYPES, type DeviceKind, deviceRules } from './device-config-keys.js';
import { isRootDisk, rootDisk } from './devices.js';
import { isFalse, isFalseOrEmpty, isTrue, listItems, quote } from '../values/go-text.js';
import { hostAddressError } from '../values/host-address.js';
import type { InstanceTypeName } from '../instances/instance.js';
import { deviceNameError, newDeviceNameError } from '../values/names.js';
import { removalNote } from '../values/removed-keys.js';
import { proxyError, requireFewProxyPorts } from './proxy-device.js';
import { byteLength } from '../values/value-checks.js';
import { LIST_LIMITS, requireAtMost, requireShortLists } from '../values/list-limits.js';
import { findNetworkTypeFacts } from '../networks/network-types.js';

/** A network managed by us, as far as a network card's options depend on it. */
export interface NetworkFacts {
  readonly name: string;
  readonly type: string;
  /** `Created` when it can be used. */
  readonly status: string;
  readonly config: Readonly<ConfigMap>;
}

export interface DeviceContext {
  /** Empty for a profile, where kinds of every instance type are allowed and nothing has to be supported. */
  readonly instanceType: InstanceTypeName;
  /** Project the networks are looked up in; for texts only. */
  readonly project: string;
  /** Kinds this daemon can attach. Any other that belongs to an instance is Fault `not-implemented`. */
  readonly supported: ReadonlySet<DeviceKind>;
  /** Options this daemon would ignore, by kind: setting one is Fault `not-implemented`, so that nobody trusts in vain. */
  readonly unsupportedOptions?: Readonly<Partial<Record<DeviceKind, readonly string[]>>>;
  /** Where device files of the host are; `/dev` by default. */
  readonly hostDevices?: string;
  readonly findNetwork: (name: string) => NetworkFacts | undefined;
  /** What is wrong with a list of access lists; without it they are not looked at. */
  readonly aclsError?: (list: string, network: NetworkFacts | undefined) => string | undefined;
  /** Whether a path of the host is a directory; without it paths are not looked at. */
  readonly isDirectory?: (path: string) => boolean;
  /**
   * Devices that exist already, with those of profiles. They keep names that new ones cannot have, and what stays as it is is not
   * judged by rules that came later: each can be mended by itself.
   */
  readonly existing?: Readonly<DevicesMap>;
  /** Devices that this very instance or profile has in the database: the values of their options are not judged again. */
  readonly stored?: Readonly<DevicesMap>;
  /**
   * The devices come from a backup or a different server, which may be older. They are not trusted, and are spared only the rules
   * without security effect: for a slash in a name, an address that reaches nothing, and a volume without a path.
   */
  readonly isArriving?: boolean;
}

/** As `existing`, for devices that come with an instance from elsewhere: they keep their names, and are new otherwise. */
export const arriving = (devices: Readonly<DevicesMap>): DevicesMap => Object.fromEntries(Object.keys(devices).map((name) => [name, {}]));

/**
 * Checks devices, first the own ones, then the merged set where there is one.
 *
 * Whether pools, volumes and host paths exist is for the caller to find out.
 *
 * @param expanded Own devices with those of the profiles merged in; undefined for a profile.
 * @throws Fault `invalid`, `not-found` (a network) or `not-implemented`.
 */
export function validateDevices(own: Readonly<DevicesMap>, expanded: Readonly<DevicesMap> | undefined, given: DeviceContext): void {
  requireFewDevices(expanded ?? own, given.existing ?? {});
  const context = withRememberedLookups(given);
  const checked = new Set<string>();
  const sets = { own, all: expanded ?? own };
  checkSet(own, sets, false, checked, context);
  if (expanded === undefined) return;
  try {
    rootDisk(expanded);
  } catch (error) {
    throw faultFrom('Failed detecting root disk device', error);
  }
  checkSet(expanded, sets, true, checked, context);
}

function requireFewDevices(devices: Readonly<DevicesMap>, stored: Readonly<DevicesMap>): void {
  requireAtMost('devices', Object.keys(devices).length, LIST_LIMITS.devices, () => Object.keys(stored).length);
  const nics = (all: Readonly<DevicesMap>): number => Object.values(all).filter(({ type }) => type === 'nic').length;
  requireAtMost('NICs', nics(devices), LIST_LIMITS.nics, () => nics(stored));
  requireShortLists(Object.values(devices), Object.values(stored));
  requireFewProxyPorts(devices, stored);
}

/** Many NICs name the same network and the same ACLs, which may be large: each is read once. */
function withRememberedLookups(context: DeviceContext): DeviceContext {
  const findNetwork = memoized(context.findNetwork);
  const { aclsError } = context;
  if (aclsError === undefined) return { ...context, findNetwork };
  const errorsOn = memoized((network: NetworkFacts | undefined) => memoized((list: string) => aclsError(list, network)));
  const firstError = (list: string, network: NetworkFacts | undefined): string | undefined => {
    const names = listItems(list);
    return (new Set(names).size < names.length ? [list] : names).map(errorsOn(network)).find((error) => error !== undefined);
  };
  return { ...context, findNetwork, aclsError: firstError };
}

/** How many devices of a type have each value of an option. */
function valueCounts(devices: Readonly<DevicesMap>, type: string, option: string): ReadonlyMap<string, number> {
  const counts = new Map<string, number>();
  for (const device of Object.values(devices)) {
    const value = device[option];
    if (device.type === type && value) counts.set(value, (counts.get(value) ?? 0) + 1);
  }
  return counts;
}

/**
 * What a device is.
 *
 * @throws Fault `invalid` for an unknown type, `not-found` when it names a network that does not exist.
 */
export function deviceKind(device: Readonly<ConfigMap>, context: Pick<DeviceContext, 'findNetwork' | 'project'>): DeviceKind {
  const type = device.type ?? '';
  if (type === '') throw invalid('Missing device type in config');
  const kind = kindOf(type, device, context);
  if (kind === undefined || !Object.hasOwn(DEVICE_INSTANCE_TYPES, kind)) throw new UnsupportedDevice();
  return kind as DeviceKind;
}

/** A type that does not exist, or not for this type of instance. */
class UnsupportedDevice extends Fault {
  constructor() {
    super('invalid', 'Unsupported device type');
  }
}

function checkSet(
  devices: Readonly<DevicesMap>,
  { own, all }: Pick<Subject, 'own' | 'all'>,
  isExpanded: boolean,
  checked: Set<string>,
  context: DeviceContext,
): void {
  const counts = { nicNames: valueCounts(devices, 'nic', 'name'), diskPaths: valueCounts(own, 'disk', 'path') };
  for (const name of Object.keys(devices).sort()) {
    if (isExpanded && checked.has(name)) continue;
    if (byteLength(name) > 64) throw invalid('The maximum device name length is 64 characters');
    try {
      checkDevice({ name, device: devices[name] ?? {}, own, all, ...counts }, context);
    } catch (error) {
      // A profile may serve containers and virtual machines; each takes the devices it can have.
      if (isExpanded && isUnsupported(error)) continue;
      if (error instanceof Fault && error.kind === 'not-implemented') throw error;
      throw faultFrom(`Device validation failed for ${quote(name)}`, error);
    }
    checked.add(name);
  }
}

const isUnsupported = (error: unknown): boolean =>
  error instanceof UnsupportedDevice || (error instanceof Fault && error.cause !== undefined && isUnsupported(error.cause));

interface Subject {
  readonly name: string;
  readonly device: Readonly<ConfigMap>;
  /** How often each name occurs among the NICs of the set it is checked as part of, and each path among the own disks. */
  readonly nicNames: ReadonlyMap<string, number>;
  readonly diskPaths: ReadonlyMap<string, number>;
  readonly own: Readonly<DevicesMap>;
  /** With those of profiles. */
  readonly all: Readonly<DevicesMap>;
}

function checkDevice(subject: Subject, context: DeviceContext): void {
  const { name, device } = subject;
  const isNew = context.isArriving !== true && context.existing?.[name] === undefined && subject.own[name] !== undefined;
  const nameError = isNew ? newDeviceNameError(name) : deviceNameError(name);
  if (nameError !== undefined) throw invalid(nameError);
  const kind = kindOrFail(name, device, context);
  if (context.instanceType !== '' && !DEVICE_INSTANCE_TYPES[kind].includes(context.instanceType)) throw new UnsupportedDevice();
  const error = kindError(kind, subject, context);
  if (error !== undefined) throw invalid(error, { device: name });
  requireSupport(kind, device, context);
}

function kindOrFail(name: string, device: Readonly<ConfigMap>, context: DeviceContext): DeviceKind {
  try {
    return deviceKind(device, context);
  } catch (error) {
    throw faultFrom(`Failed loading device ${quote(name)}`, error);
  }
}

function kindOf(type: string, device: Readonly<ConfigMap>, context: Pick<DeviceContext, 'findNetwork' | 'project'>): string | undefined {
  switch (type) {
    case 'nic':
      return `nic-${device.network ? nicTypeOfNetwork(device.network, context) : (device.nictype ?? '')}`;
    case 'infiniband':
      return `infiniband-${device.nictype ?? ''}`;
    case 'gpu':
      return ['mig', 'mdev', 'sriov'].includes(device.gputype ?? '') ? `gpu-${device.gputype}` : 'gpu-physical';
    default:
      // `nic-bridged` and the like are our words, not types.
      return type.includes('-') && !type.startsWith('unix-') ? undefined : type;
  }
}

function nicTypeOfNetwork(name: string, context: Pick<DeviceContext, 'findNetwork' | 'project'>): string {
  const network = context.findNetwork(name);
  if (network === undefined)
    throw notFound(`Failed to load network ${quote(name)} for project ${quote(context.project)}: Network not found`);
  const nicType = findNetworkTypeFacts(network.type)?.nicType;
  if (nicType === undefined) throw invalid(`Unrecognised NIC network type for network ${quote(name)}`);
  return nicType;
}

/** What devices that are not built are for. */
const HARDWARE_OF_KINDS: Readonly<Partial<Record<DeviceKind, string>>> = {
  'gpu-mig': 'an NVIDIA card with MIG',
};

function requireSupport(kind: DeviceKind, device: Readonly<ConfigMap>, context: DeviceContext): void {
  if (context.instanceType === '') return;
  if (!context.supported.has(kind)) {
    const needed = HARDWARE_OF_KINDS[kind];
    const needs = needed === undefined ? '' : `, which needs ${needed}`;
    throw notImplemented(`${kind.replace(/^nic-(.*)$/, '$1 nic').replace(/^gpu-(.*)$/, '$1 gpu')} device${needs}`);
  }
  const ignored = context.unsupportedOptions?.[kind]?.find((option) => device[option] !== 'none' && !isFalseOrEmpty(device[option]));
  const needs = ignored === 'acceleration' ? ', which needs a network card with a switch of its own (switchdev)' : '';
  if (ignored !== undefined) throw notImplemented(`${ignored} of ${device.type} devices${needs}`);
}

function kindError(kind: DeviceKind, subject: Subject, context: DeviceContext): string | undefined {
  switch (kind) {
    case 'nic-bridged':
      return bridgedError(subject, context) ?? nicError(kind, subject, context);
    case 'disk':
      return optionError(kind, subject, context) ?? diskError(subject, context) ?? attachmentError(subject.device, context);
    case 'nic-macvlan':
    case 'nic-physical':
    case 'nic-sriov':
    case 'nic-p2p':
    case 'nic-routed':
      return nicError(kind, subject, context);
    case 'nic-ipvlan':
      return (
        nicError(kind, subject, context) ??
        (isSame(subject.device, context.stored?.[subject.name]) ? undefined : ipvlanError(subject.device))
      );
    case 'nic-ovn':
      return nicError(kind, subject, context) ?? ovnError(subject, context) ?? promiscuousError(subject.device);
    case 'tpm':
    case 'pci': {
      const error = optionError(kind, subject, context);
      return error && `Failed to validate config: ${error}`;
    }
    default:
      return optionError(kind, subject, context) ?? otherError(kind, subject.device, context);
  }
}

/** They decide which rules apply to the other options. */
const KIND_OPTIONS = ['type', 'nictype', 'gputype', 'network'];

/** Unknown options and options with wrong values, in order of names. */
function optionError(kind: DeviceKind, { name, device }: Subject, context: DeviceContext): string | undefined {
  const rules = deviceRules(kind, context.instanceType);
  const former = context.stored?.[name] ?? {};
  const stored = KIND_OPTIONS.every((option) => device[option] === former[option]) ? former : {};
  for (const option of Object.keys(rules).sort()) {
    if (device[option] && device[option] === stored[option]) continue;
    const error = rules[option]?.(device[option] ?? '');
    if (error !== undefined) return `Invalid value for device option ${quote(option)}: ${error}`;
  }
  const isFree = (option: string): boolean => option === 'type' || /^(user|initial)\./.test(option);
  const isSelector = (option: string): boolean =>
    (option === 'nictype' && (device.type === 'nic' || device.type === 'infiniband')) || (option === 'gputype' && device.type === 'gpu');
  const unknown = Object.keys(device)
    .sort()
    .find((option) => !Object.hasOwn(rules, option) && !isFree(option) && !isSelector(option));
  return unknown === undefined ? undefined : `Invalid device option ${quote(unknown)}${removalNote('device', unknown)}`;
}

function diskError({ name, device, diskPaths }: Subject, context: DeviceContext): string | undefined {
  const isRoot = device.path === '/';
  const source = device.source ?? '';
  const isCeph = source.startsWith('ceph:') || source.startsWith('cephfs:');
  const isLocal = source !== '' && source !== 'cloud-init:config' && source !== 'agent:config' && !isCeph;
  if (context.instanceType === 'container' && device['io.bus']) return 'IO bus configuration cannot be applied to containers';
  if (context.instanceType === 'container' && device['io.cache']) return 'IO cache configuration cannot be applied to containers';
  if (context.instanceType === 'container' && device['io.threads']) return 'IO threads configuration cannot be applied to containers';
  if (device.required && device.optional) return 'Cannot use both "required" and deprecated "optional" properties at the same time';
  if (source === '' && !isRoot) return 'Disk entry is missing the required "source" or "path" property';
  // The start refuses one that passes here.
  const isOld = context.isArriving === true || isSame(device, context.existing?.[name]);
  if (context.instanceType === 'container' && device.pool && !device.path && !isOld) {
    return 'Custom filesystem volumes require a path to be defined';
  }
  if (isRoot && source !== '') return 'Root disk entry may not have a "source" property set';
  if (isRoot && !device.pool) return 'Root disk entry must have a "pool" property set';
  if (device.size && !isRoot) return 'Only the root disk may have a size quota';
  if (device['size.state'] && !isRoot) return 'Only the root disk may have a migration size quota';
  if (device.recursive && (isRoot || context.isDirectory?.(source) === false)) {
    return 'The recursive option is only supported for additional bind-mounted paths';
  }
  if (isTrue(device.recursive) && isTrue(device.readonly)) {
    return "Recursive read-only bind-mounts aren't currently supported by the kernel";
  }
  if (!isCeph && (device['ceph.cluster_name'] || device['ceph.user_name'])) {
    return `Invalid options ceph.cluster_name/ceph.user_name for source ${quote(source)}`;
  }
  if ((diskPaths.get(device.path ?? '') ?? 0) > 1) return `More than one disk device uses the same path ${quote(device.path ?? '')}`;
  const isAbsolute = source.startsWith('/');
  if (isLocal && !device.pool && !isAbsolute) return 'Source path must be absolute for local sources';
  if (!device.pool) return undefined;
  if (device.shift) {
    return 'The "shift" property cannot be used with custom storage volumes (set "security.shifted=true" on the volume instead)';
  }
  if (isAbsolute) return 'Storage volumes cannot be specified as absolute paths';
  const hasInitial = Object.keys(device).some((option) => option.startsWith('initial.'));
  return hasInitial && !isRootDisk(device) ? 'Non-root disk device cannot contain initial.* configuration' : undefined;
}

function attachmentError(disk: Readonly<ConfigMap>, { instanceType }: DeviceContext): string | undefined {
  if (disk.path === '/' && isFalse(disk.attached)) return 'The root disk cannot be detached';
  if (!disk.wwn) return undefined;
  if (instanceType === 'container') return 'WWN cannot be applied to containers';
  const isFolder = Boolean(disk.path) && disk.path !== '/';
  return isFolder || (disk['io.bus'] || 'virtio-scsi') !== 'virtio-scsi' ? 'WWN can only be set on virtio-scsi disks' : undefined;
}

const isSame = (device: Readonly<ConfigMap>, other: Readonly<ConfigMap> = {}): boolean =>
  Object.keys({ ...device, ...other }).every((option) => device[option] === other[option]);

/** Options a network card cannot have beside `network`, which decides them. */
const DECIDED_BY_NETWORK: Readonly<Partial<Record<DeviceKind, readonly string[]>>> = {
  'nic-bridged': ['nictype', 'parent', 'mtu'],
  'nic-macvlan': ['nictype', 'parent', 'mtu', 'vlan', 'gvrp', 'mode'],
  'nic-physical': ['nictype', 'parent', 'mtu', 'vlan', 'gvrp'],
  'nic-sriov': ['nictype', 'parent', 'mtu', 'vlan'],
  'nic-ovn': ['mtu'],
};

const NEEDS_PARENT: ReadonlySet<DeviceKind> = new Set(['nic-bridged', 'nic-macvlan', 'nic-physical', 'nic-sriov', 'nic-ipvlan']);

function nicError(kind: DeviceKind, subject: Subject, context: DeviceContext): string | undefined {
  const { device, nicNames } = subject;
  if (device.network) {
    const banned = DECIDED_BY_NETWORK[kind]?.find((option) => device[option]);
    if (banned !== undefined) return `Cannot use ${quote(banned)} property in conjunction with "network" property`;
    if (context.findNetwork(device.network)?.status !== 'Created') return 'Specified network is not fully created';
  } else if (NEEDS_PARENT.has(kind) && !device.parent) {
    return 'Invalid value for device option "parent": Required value';
  } else if (kind === 'nic-ovn') {
    return 'Invalid value for device option "network": Required value';
  }
  const error = optionError(kind, subject, context);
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

function bridgedError(subject: Subject, context: DeviceContext): string | undefined {
  const { device } = subject;
  const network = context.findNetwork(device.network || device.parent || '');
  const error =
    network === undefined ? unmanagedError(device) : (staticAddressError(device, network, 4) ?? staticAddressError(device, network, 6));
  const hostError = error ?? deadAddressError(subject, network, context);
  if (hostError !== undefined) return hostError;
  if (network !== undefined && (network.config['bridge.driver'] ?? 'native') === 'native') {
    if (device.vlan === '0') return 'VLAN ID 0 is not allowed for native Linux bridges';
    const tagged = (device['vlan.tagged'] ?? '').split(',').map((id) => id.trim());
    if (tagged.some((id) => /^0(-|$)/.test(id))) return 'VLAN tagged ID 0 is not allowed for native Linux bridges';
  }
  const isFiltered = isTrue(device['security.ipv4_filtering']) || isTrue(device['security.ipv6_filtering']);
  if (isFiltered && (device.vlan || device['vlan.tagged'])) return 'IP filtering cannot be used with VLAN filtering';
  const acls = device['security.acls'] ? context.aclsError?.(device['security.acls'], network) : undefined;
  if (acls !== undefined) return acls;
  const twice = (device['vlan.tagged'] ?? '').split(',').find((id) => id.trim() !== '' && id.trim() === device.vlan);
  if (twice === undefined) return undefined;
  return `Invalid value for device option "vlan.tagged": Tagged VLAN ID ${quote(twice.trim())} cannot be the same as untagged VLAN ID`;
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
    const address = parseIp(device[key] ?? '');
    if (address === undefined) continue;
    if (family === 6 && !device['ipv4.address']) return 'Cannot specify "ipv6.address" when "ipv4.address" is not set';
    const gateway = parseCidr(network.config[key] ?? '');
    const isInside =
      gateway !== undefined &&
      compareAddresses(networkAddress({ address, prefixLength: gateway.prefixLength }), networkAddress(gateway)) === 0;
    if (!isInside) return `Device IP address ${quote(device[key] ?? '')} not within network ${quote(network.name)} subnet`;
    if (compareAddresses(address, gateway.address) === 0)
      return `IP address ${quote(device[key] ?? '')} is assigned to parent managed network device ${quote(device.parent ?? '')}`;
  }
  if ((device['ipv4.address'] === 'none') !== (device['ipv6.address'] === 'none'))
    return "OVN doesn't support disabling IP allocation on only one protocol";
  return device['security.acls'] ? context.aclsError?.(device['security.acls'], network) : undefined;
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

/** Rules for `nested`, which names the interface that carries this one. The carrier may come from a profile. */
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
    if (!isFiltered && address) return `Cannot use manually specified ipv${family}.address when using unmanaged parent bridge`;
  }
  return undefined;
}

/** An address that no host can have. One that is there already, or that a profile brings, is judged where it is set. */
function deadAddressError(
  { name, device, own }: Subject,
  network: NetworkFacts | undefined,
  { existing, isArriving }: DeviceContext,
): string | undefined {
  if (own[name] === undefined || isArriving === true) return undefined;
  for (const key of ['ipv4.address', 'ipv6.address']) {
    const text = device[key] ?? '';
    const address = text === existing?.[name]?.[key] ? undefined : parseIp(text);
    const error = address === undefined ? undefined : hostAddressError(address, parseCidr(network?.config[key] ?? ''));
    if (error !== undefined) return `Invalid value for device option ${quote(key)}: ${quote(text)} reaches no instance: ${error}`;
  }
  return undefined;
}

/** A fixed address must be one the network's DHCP can give out, unless it only serves to filter others. */
function staticAddressError(device: Readonly<ConfigMap>, network: NetworkFacts, family: 4 | 6): string | undefined {
  const key = `ipv${family}.address`;
  const address = device[key];
  if (!address) return undefined;
  const isFiltered = isTrue(device[`security.ipv${family}_filtering`]);
  const gateway = parseCidr(network.config[key] ?? '');
  const hasDhcp = gateway !== undefined && !['false', '0', 'no', 'off'].includes((network.config[`ipv${family}.dhcp`] ?? '').toLowerCase());
  const isStateful = family === 4 || isTrue(network.config['ipv6.dhcp.stateful']);
  if ((!hasDhcp || !isStateful) && !isFiltered) {
    return family === 4
      ? `Cannot specify "ipv4.address" when DHCP is disabled (unless using security.ipv4_filtering) on network ${quote(network.name)}`
      : `Cannot specify "ipv6.address" when DHCP or "ipv6.dhcp.stateful" are disabled (unless using security.ipv6_filtering) on network ${quote(network.name)}`;
  }
  const ip = parseIp(address);
  const isInside =
    ip !== undefined &&
    gateway !== undefined &&
    compareAddresses(networkAddress({ address: ip, prefixLength: gateway.prefixLength }), networkAddress(gateway)) === 0;
  if (hasDhcp && address !== 'none' && !isInside) {
    return `Device IP address ${quote(address)} not within network ${quote(network.name)} subnet`;
  }
  if (address === 'none' && !isFiltered) return `Cannot have ${key} as none unless using security.ipv${family}_filtering`;
  if (ip === undefined || gateway === undefined || compareAddresses(ip, gateway.address) !== 0) return undefined;
  return `IP address ${quote(address)} is assigned to parent managed network device ${quote(device.parent ?? network.name)}`;
}

function otherError(
  kind: DeviceKind,
  device: Readonly<ConfigMap>,
  { hostDevices = '/dev', instanceType }: DeviceContext,
): string | undefined {
  if ((kind === 'unix-char' || kind === 'unix-block') && !device.source && !device.path) {
    return 'Unix device entry is missing the required "source" or "path" property';
  }
  if ((kind === 'unix-char' || kind === 'unix-block') && device.source && !device.source.startsWith(hostDevices)) {
    return `Invalid value for device option "source": Path needs to be in ${hostDevices}`;
  }
  if (kind === 'unix-hotplug' && !device.vendorid && !device.productid) return 'Unix hotplug devices require a vendorid or a productid';
  if (kind === 'proxy') return proxyError(device, instanceType);
  return kind.startsWith('gpu-') ? gpuError(kind, device) : undefined;
}

function gpuError(kind: DeviceKind, device: Readonly<ConfigMap>): string | undefined {
  for (const chosen of ['pci', 'id']) {
    const other = ['id', 'pci', 'productid', 'vendorid'].find((option) => option !== chosen && device[option]);
    if (device[chosen] && other !== undefined) return `Cannot use ${quote(other)} when ${quote(chosen)} is set`;
  }
  if (kind !== 'gpu-mig') return undefined;
  if (!device['mig.uuid']) {
    return device['mig.gi'] && device['mig.ci'] ? undefined : 'Either "mig.uuid" or both "mig.gi" and "mig.ci" must be set';
  }
  const other = ['mig.gi', 'mig.ci'].find((option) => device[option]);
  return other === undefined ? undefined : `Cannot use ${quote(other)} when "mig.uuid" is set`;
}
