import type { InstanceTypeName } from '../instances/instance.js';
import type { KeyTexts } from '../values/key-text.js';
import {
  type DeviceRules,
  DISK_RULES,
  GPU_MDEV_RULES,
  GPU_MIG_RULES,
  GPU_RULES,
  INFINIBAND_RULES,
  INFINIBAND_SRIOV_RULES,
  type NicKind,
  nicRules,
  PCI_RULES,
  physicalGpuRules,
  PROXY_RULES,
  tpmRules,
  UNIX_BLOCK_RULES,
  UNIX_HOTPLUG_RULES,
  UNIX_RULES,
  USB_RULES,
} from './device-config-keys.js';
import {
  DISK_TEXTS,
  GPU_TEXTS,
  INFINIBAND_TEXTS,
  IPVLAN_TEXTS,
  NIC_TEXTS,
  OVN_TEXTS,
  PCI_TEXTS,
  PHYSICAL_TEXTS,
  PROXY_TEXTS,
  ROUTED_TEXTS,
  SRIOV_TEXTS,
  TPM_TEXTS,
  UNIX_BLOCK_TEXTS,
  UNIX_HOTPLUG_TEXTS,
  UNIX_TEXTS,
  USB_TEXTS,
} from './device-config-texts.js';
import type { DeviceCheck } from './device-context.js';
import { checkDisk } from './disk-checks.js';
import { checkGpu, checkMigGpu, checkUnix, checkUnixHotplug, checkWithPrefix } from './hardware-checks.js';
import { checkNic } from './nic-checks.js';
import { optionError } from './option-checks.js';
import { proxyError } from './proxy-device.js';
import { type KeyRule, ruleIn } from '../values/key-rules.js';

/** What the API says about one kind of device. */
export interface KindDefinition {
  /** The instance types that can have it in Incus. A profile may hold any kind. */
  readonly instanceTypes: readonly InstanceTypeName[];
  /** Its options. @param instanceType Empty for a profile. */
  readonly rules: (instanceType: InstanceTypeName) => DeviceRules;
  /** For rules that compare several options. It must call `optionError`, which is the default. */
  readonly check?: DeviceCheck;
  /** The description of each option, for the configuration metadata and the manual. */
  readonly texts: KeyTexts;
}

const BOTH = ['container', 'virtual-machine'] as const;
const CONTAINER = ['container'] as const;
const VM = ['virtual-machine'] as const;

const nic = (kind: NicKind, texts: KeyTexts, instanceTypes: readonly InstanceTypeName[] = BOTH): KindDefinition => ({
  instanceTypes,
  rules: (instanceType) => nicRules(kind, instanceType),
  check: (subject, context) => checkNic(kind, subject, context),
  texts,
});

const checkProxy: DeviceCheck = (subject, context) => optionError(subject, context) ?? proxyError(subject.device, context.instanceType);

/** The manual lists the kinds in this order. */
const KINDS = {
  none: { instanceTypes: BOTH, rules: () => ({}), texts: {} },
  disk: { instanceTypes: BOTH, rules: () => DISK_RULES, check: checkDisk, texts: DISK_TEXTS },
  proxy: { instanceTypes: BOTH, rules: () => PROXY_RULES, check: checkProxy, texts: PROXY_TEXTS },
  usb: { instanceTypes: BOTH, rules: () => USB_RULES, texts: USB_TEXTS },
  'gpu-physical': { instanceTypes: BOTH, rules: physicalGpuRules, check: checkGpu, texts: GPU_TEXTS },
  'nic-bridged': nic('nic-bridged', NIC_TEXTS),
  'nic-p2p': nic('nic-p2p', NIC_TEXTS),
  'nic-macvlan': nic('nic-macvlan', NIC_TEXTS),
  'nic-ovn': nic('nic-ovn', OVN_TEXTS),
  'nic-routed': nic('nic-routed', ROUTED_TEXTS),
  'nic-physical': nic('nic-physical', PHYSICAL_TEXTS),
  'nic-sriov': nic('nic-sriov', SRIOV_TEXTS),
  'infiniband-physical': { instanceTypes: BOTH, rules: () => INFINIBAND_RULES, texts: INFINIBAND_TEXTS },
  'infiniband-sriov': { instanceTypes: BOTH, rules: () => INFINIBAND_SRIOV_RULES, texts: INFINIBAND_TEXTS },
  'nic-ipvlan': nic('nic-ipvlan', IPVLAN_TEXTS, CONTAINER),
  'unix-char': { instanceTypes: CONTAINER, rules: () => UNIX_RULES, check: checkUnix, texts: UNIX_TEXTS },
  'unix-block': { instanceTypes: CONTAINER, rules: () => UNIX_BLOCK_RULES, check: checkUnix, texts: UNIX_BLOCK_TEXTS },
  'unix-hotplug': { instanceTypes: CONTAINER, rules: () => UNIX_HOTPLUG_RULES, check: checkUnixHotplug, texts: UNIX_HOTPLUG_TEXTS },
  'gpu-mig': { instanceTypes: CONTAINER, rules: () => GPU_MIG_RULES, check: checkMigGpu, texts: {} },
  tpm: { instanceTypes: BOTH, rules: tpmRules, check: checkWithPrefix, texts: TPM_TEXTS },
  pci: { instanceTypes: VM, rules: () => PCI_RULES, check: checkWithPrefix, texts: PCI_TEXTS },
  'gpu-sriov': { instanceTypes: VM, rules: () => GPU_RULES, check: checkGpu, texts: GPU_TEXTS },
  'gpu-mdev': { instanceTypes: VM, rules: () => GPU_MDEV_RULES, check: checkGpu, texts: GPU_TEXTS },
} satisfies Record<string, KindDefinition>;

/** The `type` of a device, refined by its `nictype`, its `gputype` or the type of its network. */
export type DeviceKind = keyof typeof KINDS;

export const DEVICE_KINDS: Readonly<Record<DeviceKind, KindDefinition>> = KINDS;

/** The rules of an option in each kind of a type of device, such as `nic`. Empty: of any type. */
export const optionRules = (type: string, option: string): KeyRule[] =>
  RULES_OF_KINDS.flatMap(([kind, rules]) => (type === '' || `${kind}-`.startsWith(`${type}-`) ? (ruleIn(rules, option) ?? []) : []));

const RULES_OF_KINDS = Object.entries(DEVICE_KINDS).map(([kind, { rules }]) => [kind, rules('')] as const);
