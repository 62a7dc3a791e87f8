import type { ConfigMap } from '@incus/api/values/config-map.js';

/** A kind of device that the console offers to add. */
export interface DeviceKind {
  readonly label: string;
  /** Its group in the metadata of `devices`. */
  readonly group: string;
  /** What a new one starts with. */
  readonly initial: ConfigMap;
  /** The options that most such devices need. */
  readonly featured: readonly string[];
  readonly onlyFor?: string;
}

export const DEVICE_KINDS: readonly DeviceKind[] = [
  {
    label: 'Disk, volume or host directory',
    group: 'disk',
    initial: { type: 'disk' },
    featured: ['pool', 'source', 'path', 'size', 'readonly'],
  },
  { label: 'NIC', group: 'nic_bridged', initial: { type: 'nic' }, featured: ['network', 'name', 'ipv4.address', 'security.acls'] },
  { label: 'Proxy', group: 'proxy', initial: { type: 'proxy' }, featured: ['listen', 'connect', 'nat'] },
  { label: 'GPU', group: 'gpu_physical', initial: { type: 'gpu' }, featured: ['pci', 'vendorid', 'productid'] },
  { label: 'USB', group: 'usb', initial: { type: 'usb' }, featured: ['vendorid', 'productid'] },
  { label: 'PCI', group: 'pci', initial: { type: 'pci' }, featured: ['address'], onlyFor: 'virtual-machine' },
  { label: 'TPM', group: 'tpm', initial: { type: 'tpm' }, featured: [], onlyFor: 'virtual-machine' },
  { label: 'Character device', group: 'unix-char', initial: { type: 'unix-char' }, featured: ['source', 'path'], onlyFor: 'container' },
  { label: 'Block device', group: 'unix-block', initial: { type: 'unix-block' }, featured: ['source', 'path'], onlyFor: 'container' },
];

/** The metadata group that describes the options of an existing device. */
export function groupOf({ type = '', nictype, gputype }: ConfigMap): string {
  if (type === 'nic') return `nic_${nictype ?? 'bridged'}`;
  return type === 'gpu' ? `gpu_${gputype ?? 'physical'}` : type;
}
