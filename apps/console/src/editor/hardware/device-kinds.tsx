import { Cpu, Disc3, EthernetPort, FolderOpen, Gpu, HardDrive, KeyRound, type LucideIcon, Plug, Usb, Waypoints } from 'lucide-react';
import type { ComponentType, ReactNode } from 'react';
import { isRootDisk } from '@incus/api/devices/devices.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { useAllowed } from '../../api/restrictions.js';
import type { DeviceDraft, DeviceFieldsProps } from './device-draft.js';
import { type DeviceOwner, devicesOf, isVm } from './device-owner.js';
import { CdFields, GENERATED_DISCS, HostPathFields, newDisk, RootDiskFields, VolumeFields } from './disk-fields.js';
import { HostDeviceFields } from './host-device-fields.js';
import { NicFields } from './nic-fields.js';
import { OptionFields } from './option-fields.js';
import { newPort, PortFields } from './port-fields.js';

export type Section = 'disks' | 'network' | 'other';

export interface DeviceKind {
  readonly label: string;
  readonly icon: LucideIcon;
  readonly section: Section;
  /** Of the names of new ones. */
  readonly prefix: string;
  readonly initial: (owner: DeviceOwner) => Omit<DeviceDraft, 'name'>;
  readonly Fields: ComponentType<DeviceFieldsProps>;
  /** The key that a restricted project needs for it. */
  readonly restriction?: string | undefined;
  readonly isOffered?: (owner: DeviceOwner) => boolean;
}

const forVms = ({ instance }: DeviceOwner): boolean => instance?.type !== 'container';
const forContainers = (owner: DeviceOwner): boolean => !isVm(owner);
const plain = (type: string) => () => ({ device: { type } });

const NodeFields = (props: DeviceFieldsProps): ReactNode => (
  <OptionFields {...props} hints={{ source: 'A device node of the host, such as /dev/ttyUSB0.', path: '' }} />
);
const TpmFields = (props: DeviceFieldsProps): ReactNode =>
  isVm(props.owner) ? (
    <p className="muted">An emulated TPM 2.0. Its keys are stored with the VM.</p>
  ) : (
    <OptionFields {...props} hints={{ path: '', pathrm: '' }} />
  );

const other = (label: string, icon: LucideIcon, type: string, Fields: DeviceKind['Fields']): DeviceKind => ({
  ...{ label, icon, Fields },
  section: 'other',
  prefix: type.replace('unix-', ''),
  initial: plain(type),
  restriction: type === 'tpm' ? undefined : `restricted.devices.${type}`,
});

/** The kinds that have a form, in the order of the field "Type". */
export const DEVICE_KINDS = {
  root: {
    ...{ label: 'Root disk', icon: HardDrive, section: 'disks', prefix: 'root', Fields: RootDiskFields },
    initial: () => ({ device: { type: 'disk', path: '/' } }),
    isOffered: (owner) => !Object.values(devicesOf(owner)).some(isRootDisk),
  },
  disk: { label: 'Disk', icon: HardDrive, section: 'disks', prefix: 'disk', initial: newDisk, Fields: VolumeFields },
  cd: { label: 'CD drive', icon: Disc3, section: 'disks', prefix: 'cd', initial: plain('disk'), Fields: CdFields, isOffered: forVms },
  path: {
    label: 'Path of the host',
    icon: FolderOpen,
    section: 'disks',
    prefix: 'host',
    initial: plain('disk'),
    Fields: HostPathFields,
    restriction: 'restricted.devices.disk',
  },
  nic: { label: 'NIC', icon: EthernetPort, section: 'network', prefix: 'eth', initial: plain('nic'), Fields: NicFields },
  proxy: {
    ...{ label: 'Published port', icon: Waypoints, section: 'network', prefix: 'port', Fields: PortFields },
    initial: (owner) => ({ device: newPort(owner) }),
    restriction: 'restricted.devices.proxy',
  },
  usb: other('USB device', Usb, 'usb', HostDeviceFields),
  gpu: other('GPU', Gpu, 'gpu', HostDeviceFields),
  pci: { ...other('PCI device', Cpu, 'pci', HostDeviceFields), isOffered: forVms },
  tpm: other('TPM', KeyRound, 'tpm', TpmFields),
  'unix-char': { ...other('Character device', Plug, 'unix-char', NodeFields), isOffered: forContainers },
  'unix-block': { ...other('Block device', Plug, 'unix-block', NodeFields), isOffered: forContainers },
} satisfies Record<string, DeviceKind>;

export type KindName = keyof typeof DEVICE_KINDS;

/** The kinds that the owner can have, and that its project allows. */
export function useKinds(owner: DeviceOwner): KindName[] {
  const isAllowed = useAllowed();
  return Object.entries<DeviceKind>(DEVICE_KINDS)
    .filter(([, { isOffered, restriction }]) => isOffered?.(owner) !== false && (restriction === undefined || isAllowed(restriction)))
    .map(([name]) => name as KindName);
}

/** @param isIso Its volume is an ISO. @returns Undefined for a kind that has only keys. */
export function kindOf(device: ConfigMap, isIso: boolean): KindName | undefined {
  const { type = '', pool, source = '' } = device;
  if (type !== 'disk') return Object.hasOwn(DEVICE_KINDS, type) ? (type as KindName) : undefined;
  if (isRootDisk(device)) return 'root';
  if (isIso || Object.hasOwn(GENERATED_DISCS, source) || (!pool && source.endsWith('.iso'))) return 'cd';
  return pool ? 'disk' : 'path';
}

export function newDraft(owner: DeviceOwner, kind: KindName): DeviceDraft {
  const { prefix, initial } = DEVICE_KINDS[kind] as DeviceKind;
  const devices = devicesOf(owner);
  const isTaken = (name: string): boolean => Object.hasOwn(devices, name) || Object.values(devices).some((one) => one['name'] === name);
  let number = kind === 'nic' ? 0 : 1;
  while (isTaken(`${prefix}${number}`)) number++;
  return { name: kind === 'root' && !isTaken(prefix) ? prefix : `${prefix}${number}`, ...initial(owner) };
}
