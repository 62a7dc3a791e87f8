/** The options of each device kind, with a check for each value. Rules that compare several options are in the `*-checks.ts` files. */

import { messageOf } from '@incus/base/fault.js';
import { DISK_BURST_RULES, diskRatesError } from './disk-limits.js';
import { dnsAliasesError } from './dns-aliases.js';
import { BUCKET_RULES, QUEUE_RULES } from './nic-queues.js';
import { octalMode } from '../values/file-mode.js';
import { isFalse, listItems, parseInteger, quote } from '../values/go-text.js';
import type { InstanceTypeName } from '../instances/instance.js';
import { proxyAddressError } from './proxy-device.js';
import { parseBitSize } from '../values/units.js';
import {
  type Check,
  anything,
  inRange,
  isBool,
  isCidr,
  isInterfaceName,
  isIpv4,
  isIpv4Network,
  isIpv6,
  isIpv6Network,
  isMac,
  isMtu,
  isSize,
  isUint32,
  isUint8,
  isUuid,
  isVlan,
  isVlanRange,
  listOf,
  oneLine,
  oneOf,
  optional,
  required,
} from '../values/value-checks.js';
import { byOwnRule, type Guard, guarded, type KeyRule, type KeyRules, onChange, safe } from '../values/key-rules.js';
import { isHarmlessMountOption } from '../values/volume-guards.js';
import { naming } from '../values/key-references.js';
import { nicSlotError } from './nic-slots.js';

/** Checks by option; an option without one is unknown. The check sees the empty text when the option is not set.
 * Where the type of a device needs `restricted.devices.TYPE`, its options need nothing more. */
export type DeviceRules = KeyRules;

const deviceId: Check = (value) => (/^[0-9a-f]{4}$/.test(value) ? undefined : 'Invalid value, must be four lower case hex characters');

const pciAddress: Check = (value) =>
  /^(?:[0-9a-fA-F]{4}:)?[0-9a-fA-F]{2}:[0-9a-fA-F]{2}\.[0-9a-fA-F]$/.test(value) ? undefined : 'Invalid PCI address';

export const unixId: Check = (value) =>
  parseInteger(value, 'uint32', 'ParseUint').error === undefined ? undefined : 'Invalid value for a UNIX ID';

const unixDeviceNumber: Check = (value) =>
  parseInteger(value, 'uint32', 'ParseUint').error === undefined ? undefined : 'Invalid value for a UNIX device number';

const gateway: Check = (value) => (value === 'none' || value === 'auto' ? undefined : `Invalid gateway: ${value}`);

/** Ends up as a mount point under the instance's root, so it may not leave it. */
const pathInside: Check = (value) => (value.split('/').includes('..') ? 'Path steps of ".." are not allowed' : oneLine(value));

const PROPAGATIONS = ['', 'private', 'shared', 'slave', 'unbindable', 'rshared', 'rslave', 'runbindable', 'rprivate'];
const propagation: Check = (value) =>
  PROPAGATIONS.includes(value) ? undefined : `Invalid propagation value. Must be one of: ${PROPAGATIONS.join(', ')}`;

const isWwn: Check = (value) =>
  /^0x0*[0-9a-fA-F]{1,16}$/.test(value) ? undefined : `Invalid value for a WWN ${quote(value)}: expected 0x and up to 16 hex digits`;

/** LXC has options of its own, such as `idmap=PATH`. */
const MOUNT_OPTIONS: Guard = onChange(['restricted.devices.disk'], (value) => listItems(value).every(isHarmlessMountOption));

export const DISK_RULES: DeviceRules = {
  attached: safe(optional(isBool)),
  'boot.priority': safe(optional(isUint32)),
  'ceph.cluster_name': safe(oneLine),
  'ceph.user_name': safe(oneLine),
  dependent: safe(optional(isBool)),
  'initial.copy': safe(optional(isBool)),
  'io.bus': safe(optional(oneOf('nvme', 'virtio-blk', 'virtio-scsi', 'auto', '9p', 'virtiofs', 'usb', 'sata'))),
  'io.cache': safe(optional(oneOf('none', 'metadata', 'writeback', 'unsafe'))),
  'io.threads': safe(optional(isUint8)),
  'limits.max': safe(diskRatesError),
  'limits.read': safe(diskRatesError),
  'limits.write': safe(diskRatesError),
  ...DISK_BURST_RULES,
  optional: safe(optional(isBool)),
  path: safe(pathInside),
  pool: guarded(byOwnRule('restricted.storage-pools.access'), naming(oneLine, { kind: 'pool' })),
  propagation: safe(propagation),
  'raw.mount.options': guarded(MOUNT_OPTIONS, oneLine, 'free-form'),
  readonly: safe(optional(isBool)),
  recursive: safe(optional(isBool)),
  required: safe(optional(isBool)),
  shift: safe(optional((value) => (value === 'auto' ? undefined : isBool(value)))),
  size: safe(optional(isSize)),
  'size.state': safe(optional(isSize)),
  source: guarded(byOwnRule('restricted.devices.disk', 'restricted.devices.disk.paths'), oneLine),
  'source.backup': safe(optional(isBool)),
  // The start creates nothing outside the paths that `source` may have.
  'source.create': safe(optional(isBool)),
  'source.shared': safe(optional(isBool)),
  wwn: safe(optional(isWwn)),
};

/** A project that may use unmanaged NICs can reach the host's network anyway. */
const ANY_NIC = 'restricted.devices.nic';
const HOST_NAME: Guard = { ...onChange([ANY_NIC]), reason: `Naming the interface on the host ("host_name") needs ${ANY_NIC}=allow` };
/** A tag leads into a different network on the same bridge, except that of a nested NIC of OVN. */
const VLAN: Guard = onChange([ANY_NIC], (value, nic) => value === 'none' || Boolean(nic['nested']));
const upTo = (max: number, option: string): Guard => ({
  ...onChange([ANY_NIC], (value) => Number(value) <= max),
  reason: `A value of "${option}" above ${max} needs ${ANY_NIC}=allow`,
});
/** Linux lets every program choose up to 6. Higher values pass the host's own traffic, or select its classes. */
const PACKET_PRIORITY = upTo(6, 'limits.priority');
/** The queue is in the host's memory. */
const QUEUE_LENGTH = upTo(10_000, 'queue.tx.length');
/** The host looks into its `local` table first, and a VRF is a network that no list of the project names. */
const ROUTING = ['restricted.containers.lowlevel', 'restricted.virtual-machines.lowlevel'];
const HOST_TABLES: Guard = onChange(ROUTING, (value) => listItems(value).every((table) => Number(table) !== 255));
export const HOST_ROUTES: Guard = byOwnRule('restricted.networks.subnets', ANY_NIC);

/** The checks of NIC options. Each kind of NIC has some of these options. */
const NIC_CHECKS = {
  acceleration: safe(oneOf('none', 'sriov', 'vdpa')),
  'boot.priority': safe(isUint32),
  gvrp: safe(isBool),
  host_name: guarded(HOST_NAME, oneLine),
  hwaddr: safe(isMac),
  'io.bus': safe(oneOf('virtio', 'usb', 'e1000e')),
  'ipv4.address': safe(isIpv4),
  'ipv4.address.external': guarded(HOST_ROUTES, isIpv4),
  'ipv4.gateway': safe(gateway),
  'ipv4.host_address': safe(isIpv4),
  'ipv4.host_table': guarded(HOST_TABLES, isUint32),
  'ipv4.neighbor_probe': safe(isBool),
  'ipv4.routes': guarded(HOST_ROUTES, listOf(isIpv4Network)),
  'ipv4.routes.external': guarded(HOST_ROUTES, listOf(isIpv4Network)),
  'ipv6.address': safe(isIpv6),
  'ipv6.address.external': guarded(HOST_ROUTES, isIpv6),
  'ipv6.gateway': safe(gateway),
  'ipv6.host_address': safe(isIpv6),
  'ipv6.host_table': guarded(HOST_TABLES, isUint32),
  'ipv6.neighbor_probe': safe(isBool),
  'ipv6.routes': guarded(HOST_ROUTES, listOf(isIpv6Network)),
  'ipv6.routes.external': guarded(HOST_ROUTES, listOf(isIpv6Network)),
  'limits.egress': safe(oneLine),
  'limits.ingress': safe(oneLine),
  'limits.max': safe(oneLine),
  'limits.priority': guarded(PACKET_PRIORITY, isUint32),
  mode: safe(oneOf('bridge', 'vepa', 'passthru', 'private')),
  mtu: safe(isMtu),
  name: safe(isInterfaceName),
  nested: safe(oneLine),
  network: guarded(byOwnRule('restricted.networks.access'), naming(oneLine, { kind: 'network' })),
  parent: guarded(byOwnRule(ANY_NIC), naming(oneLine, { kind: 'interface' })),
  'queue.tx.length': guarded(QUEUE_LENGTH, isUint32),
  'security.acls': safe(naming(oneLine, { kind: 'acl', list: true })),
  'security.acls.default.egress.action': safe(oneOf('allow', 'allow-stateless', 'drop', 'reject')),
  'security.acls.default.egress.logged': safe(isBool),
  'security.acls.default.ingress.action': safe(oneOf('allow', 'allow-stateless', 'drop', 'reject')),
  'security.acls.default.ingress.logged': safe(isBool),
  'security.ipv4_filtering': safe(oneLine),
  'security.ipv6_filtering': safe(oneLine),
  'security.mac_filtering': safe(oneLine),
  'security.port_isolation': safe(isBool),
  'security.promiscuous': safe(isBool),
  vlan: guarded(VLAN, isVlan),
  vrf: guarded(onChange(ROUTING), oneLine),
} satisfies KeyRules;

export type NicKind = `nic-${'bridged' | 'p2p' | 'macvlan' | 'physical' | 'ipvlan' | 'routed' | 'sriov' | 'ovn'}`;

type NicOption = keyof typeof NIC_CHECKS;

const LIMITS: readonly NicOption[] = ['limits.egress', 'limits.ingress', 'limits.max', 'limits.priority'];
const ACLS: readonly NicOption[] = [
  'security.acls',
  'security.acls.default.egress.action',
  'security.acls.default.egress.logged',
  'security.acls.default.ingress.action',
  'security.acls.default.ingress.logged',
];

/** The options of each kind of NIC. nic-checks.ts decides where `network` or `parent` is required. */
const NIC_OPTIONS: Readonly<Record<NicKind, readonly NicOption[]>> = {
  'nic-bridged': [
    ...LIMITS,
    ...ACLS,
    'boot.priority',
    'host_name',
    'hwaddr',
    'io.bus',
    'ipv4.address',
    'ipv4.routes',
    'ipv4.routes.external',
    'ipv6.address',
    'ipv6.routes',
    'ipv6.routes.external',
    'mtu',
    'name',
    'network',
    'parent',
    'queue.tx.length',
    'security.ipv4_filtering',
    'security.ipv6_filtering',
    'security.mac_filtering',
    'security.port_isolation',
    'vlan',
  ],
  'nic-p2p': [...LIMITS, 'boot.priority', 'host_name', 'hwaddr', 'io.bus', 'ipv4.routes', 'ipv6.routes', 'mtu', 'name', 'queue.tx.length'],
  'nic-macvlan': ['boot.priority', 'gvrp', 'hwaddr', 'io.bus', 'mode', 'mtu', 'name', 'network', 'parent', 'vlan'],
  'nic-physical': ['boot.priority', 'gvrp', 'hwaddr', 'mtu', 'name', 'network', 'parent', 'vlan'],
  'nic-ipvlan': ['gvrp', 'hwaddr', 'ipv4.gateway', 'ipv4.host_table', 'ipv6.gateway', 'ipv6.host_table', 'mtu', 'name', 'parent', 'vlan'],
  'nic-routed': [
    ...LIMITS,
    'gvrp',
    'host_name',
    'hwaddr',
    'io.bus',
    'ipv4.gateway',
    'ipv4.host_address',
    'ipv4.host_table',
    'ipv4.neighbor_probe',
    'ipv4.routes',
    'ipv6.gateway',
    'ipv6.host_address',
    'ipv6.host_table',
    'ipv6.neighbor_probe',
    'ipv6.routes',
    'mtu',
    'name',
    'parent',
    'queue.tx.length',
    'vlan',
    'vrf',
  ],
  'nic-sriov': ['boot.priority', 'hwaddr', 'mtu', 'name', 'network', 'parent', 'security.mac_filtering', 'vlan'],
  'nic-ovn': [
    ...ACLS,
    'acceleration',
    'ipv4.address.external',
    'ipv6.address.external',
    'boot.priority',
    'host_name',
    'hwaddr',
    'io.bus',
    'ipv4.address',
    'ipv4.routes',
    'ipv4.routes.external',
    'ipv6.address',
    'ipv6.routes',
    'ipv6.routes.external',
    'mtu',
    'name',
    'nested',
    'network',
    'security.promiscuous',
    'vlan',
  ],
};

const addressOrNone =
  (check: Check): Check =>
  (value) =>
    value === 'none' ? undefined : check(value);

/** An address, with a prefix length or without. */
const withPrefix =
  (check: Check): Check =>
  (value) =>
    check(value.split('/')[0] ?? '') ?? (value.includes('/') ? isCidr(value) : undefined);

/** Addresses with a prefix length, and gateways, are set inside an application container. */
const ADDRESSING: DeviceRules = {
  'ipv4.address': safe(optional(addressOrNone(withPrefix(isIpv4)))),
  'ipv4.gateway': safe(optional(addressOrNone(isIpv4))),
  'ipv6.address': safe(optional(addressOrNone(withPrefix(isIpv6)))),
  'ipv6.gateway': safe(optional(addressOrNone(isIpv6))),
};

/** Comma list of VLANs and ranges; empty items are passed over. */
const vlanList: Check = (value) => {
  for (const item of value.split(',').map((each) => each.trim())) {
    const error = item === '' ? undefined : isVlanRange(item);
    if (error !== undefined) return error;
  }
  return undefined;
};

/** OVN counts kilobits, in 32 bits. */
const ovnRate: Check = (value) => {
  try {
    const kilobits = parseBitSize(value) / 1000;
    return kilobits >= 1 && kilobits < 2 ** 32 ? undefined : 'Must be between 1kbit and 4Tbit';
  } catch (error) {
    return messageOf(error);
  }
};

/** Options whose check differs for one kind of NIC. */
const NIC_OVERRIDES: Readonly<Partial<Record<NicKind, DeviceRules>>> = {
  'nic-p2p': QUEUE_RULES,
  'nic-bridged': {
    ...ADDRESSING,
    ...QUEUE_RULES,
    'dns.aliases': safe(optional(dnsAliasesError)),
    vlan: guarded(
      VLAN,
      optional((value) => (value === 'none' ? undefined : isVlan(value))),
    ),
    'vlan.tagged': guarded(VLAN, vlanList),
  },
  'nic-ipvlan': {
    'ipv4.address': safe(optional(listOf(withPrefix(isIpv4)))),
    'ipv4.gateway': safe(optional((value) => gateway(value) && isIpv4(value))),
    'ipv6.address': safe(optional(listOf(withPrefix(isIpv6)))),
    'ipv6.gateway': safe(optional((value) => gateway(value) && isIpv6(value))),
    mode: safe(optional((value) => (value === 'l3s' || value === 'l2' ? undefined : 'Must be one of: l3s, l2'))),
  },
  'nic-routed': {
    ...QUEUE_RULES,
    'ipv4.address': safe(optional(listOf(isIpv4))),
    'ipv4.host_tables': guarded(HOST_TABLES, optional(listOf(isUint32))),
    'ipv6.address': safe(optional(listOf(isIpv6))),
    'ipv6.host_tables': guarded(HOST_TABLES, optional(listOf(isUint32))),
  },
  'nic-sriov': {
    pci: safe(optional(pciAddress)),
    productid: safe(optional(deviceId)),
    'security.trusted': guarded(onChange([ANY_NIC], isFalse), optional(isBool)),
    vendorid: safe(optional(deviceId)),
  },
  'nic-ovn': {
    ...ADDRESSING,
    ...BUCKET_RULES,
    'limits.egress': safe(optional(ovnRate)),
    'limits.ingress': safe(optional(ovnRate)),
    'limits.max': safe(optional(ovnRate)),
    'limits.priority': safe(optional(inRange(0, 32767))),
    'security.ipv4_filtering': safe(optional(isBool)),
    'security.ipv6_filtering': safe(optional(isBool)),
    'security.mac_filtering': safe(optional(isBool)),
  },
};

export const GPU_RULES: DeviceRules = {
  id: safe(oneLine),
  pci: safe(optional(pciAddress)),
  productid: safe(optional(deviceId)),
  vendorid: safe(optional(deviceId)),
};
const OWNER_RULES: DeviceRules = { gid: safe(optional(unixId)), mode: safe(optional(octalMode)), uid: safe(optional(unixId)) };
const MATCH_RULES: DeviceRules = {
  productid: safe(optional(deviceId)),
  required: safe(optional(isBool)),
  vendorid: safe(optional(deviceId)),
};
export const UNIX_RULES: DeviceRules = {
  ...OWNER_RULES,
  major: safe(optional(unixDeviceNumber)),
  minor: safe(optional(unixDeviceNumber)),
  path: safe(pathInside),
  required: safe(optional(isBool)),
  source: safe(oneLine),
};
export const UNIX_BLOCK_RULES: DeviceRules = { ...UNIX_RULES, 'limits.read': safe(diskRatesError), 'limits.write': safe(diskRatesError) };

const proxyBind: Check = (value) =>
  ['host', 'instance', 'guest', 'container'].includes(value) ? undefined : 'Invalid binding side given. Must be "host" or "instance"';

const infinibandMac: Check = (value) =>
  /^[0-9a-fA-F]{2}(:[0-9a-fA-F]{2})*$/.test(value) && (value.length === 59 || value.length === 23)
    ? undefined
    : 'Invalid value, must be either 8 or 20 bytes of hex separated by colons';

export const INFINIBAND_RULES: DeviceRules = {
  hwaddr: safe(optional(infinibandMac)),
  mtu: safe(optional(isMtu)),
  name: safe(optional(isInterfaceName)),
  parent: safe(naming(required(oneLine), { kind: 'interface' })),
};

const guid: Check = (value) =>
  /^[0-9a-fA-F]{2}(:[0-9a-fA-F]{2}){7}$/.test(value) ? undefined : 'Invalid value, must be 8 bytes of hex separated by colons';

export const INFINIBAND_SRIOV_RULES: DeviceRules = {
  ...INFINIBAND_RULES,
  node_guid: safe(optional(guid)),
  port_guid: safe(optional(guid)),
};

export const PROXY_RULES: DeviceRules = {
  bind: safe(optional(proxyBind)),
  connect: safe(proxyAddressError),
  gid: safe(optional(unixId)),
  listen: safe(proxyAddressError),
  mode: safe(optional(octalMode)),
  nat: safe(optional(isBool)),
  'connect.nic': safe(optional(isBool)),
  'connect.source': safe(optional(oneOf('client'))),
  proxy_protocol: safe(optional(isBool)),
  'security.gid': safe(optional(unixId)),
  'security.uid': safe(optional(unixId)),
  uid: safe(optional(unixId)),
};

const migUuid: Check = (value) => isUuid(value.replace(/^MIG-/, ''));

export const GPU_MDEV_RULES: DeviceRules = { ...GPU_RULES, mdev: safe(required(oneLine)) };
export const GPU_MIG_RULES: DeviceRules = {
  ...GPU_RULES,
  'mig.ci': safe(optional(isUint8)),
  'mig.gi': safe(optional(isUint8)),
  'mig.uuid': safe(optional(migUuid)),
};
export const PCI_RULES: DeviceRules = { address: safe(pciAddress), firmware: safe(optional(isBool)) };
export const UNIX_HOTPLUG_RULES: DeviceRules = { ...OWNER_RULES, ...MATCH_RULES, pci: safe(optional(pciAddress)) };
export const USB_RULES: DeviceRules = {
  ...OWNER_RULES,
  ...MATCH_RULES,
  attached: safe(optional(isBool)),
  busnum: safe(optional(isUint32)),
  devnum: safe(optional(isUint32)),
  serial: safe(anything),
};

export const physicalGpuRules = (instanceType: InstanceTypeName): DeviceRules =>
  instanceType === 'virtual-machine' ? GPU_RULES : { ...GPU_RULES, ...OWNER_RULES };

export function tpmRules(instanceType: InstanceTypeName): DeviceRules {
  const path = safe(instanceType === 'container' ? required(oneLine) : oneLine);
  return { path, pathrm: path };
}

export function nicRules(kind: NicKind, instanceType: InstanceTypeName): DeviceRules {
  const rules: Record<string, KeyRule> = { attached: safe(optional(isBool)) };
  const hasCable = NIC_OPTIONS[kind].includes('host_name') || (kind === 'nic-macvlan' && instanceType !== 'container');
  if (hasCable) rules['connected'] = safe(optional(isBool));
  for (const option of NIC_OPTIONS[kind]) rules[option] = Object.assign(optional(NIC_CHECKS[option]), NIC_CHECKS[option]);
  if (kind === 'nic-physical' && instanceType === 'virtual-machine') {
    delete rules.hwaddr;
    delete rules.vlan;
  }
  if (rules['io.bus'] !== undefined && instanceType !== 'virtual-machine') {
    rules['io.bus'] = safe(optional(() => 'This option is only supported on virtual machines'));
  }
  if (rules['io.bus'] !== undefined) rules['io.name'] = instanceType === 'virtual-machine' ? safe(optional(nicSlotError)) : rules['io.bus'];
  return { ...rules, ...NIC_OVERRIDES[kind] };
}
