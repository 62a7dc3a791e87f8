/**
 * A VM or container of a different hypervisor, whatever its format. `items` lists everything in its description, and each other field names
 * the items that it was read from. So the report can list the items that nothing has used (decision 85).
 */
import { z } from 'zod';
import { DISKS_MAX, MISSING_DISKS_MAX, NICS_MAX } from './limits.js';

/** Indexes into `items`. */
const from = z.array(z.int().nonnegative());
const sourced = <T extends z.ZodType>(value: T) => z.object({ value, from });
const positive = z.int().positive();

const ItemSchema = z.object({
  /** The device or section. */
  group: z.string(),
  name: z.string(),
  value: z.string(),
});

/** Keys or device options of Incus. The pattern keeps a reader from setting any that reaches the host. */
const settings = (keys: RegExp) => z.array(z.object({ key: z.string().regex(keys), value: z.string(), from })).optional();

const DiskSchema = z.object({
  /** Unique among the disks and NICs of the guest. */
  id: z.string(),
  from,
  /** `scsi` is any controller but virtio's. Containers have none. */
  bus: z.enum(['ide', 'sata', 'scsi', 'nvme', 'virtio-scsi', 'virtio-blk']).optional(),
  /** Of a container: where it is mounted. */
  path: z.string().optional(),
  isReadonly: z.boolean().optional(),
  /** Undefined: only its file knows. */
  bytes: positive.optional(),
  /** The file beside the description, or the device in a VMA archive. Undefined: the disk of a VM is empty. */
  file: z.string().optional(),
  /** The stated size of that file. */
  fileBytes: z.int().nonnegative().optional(),
  options: settings(/^(io\.cache|limits\.(read|write)|readonly|wwn)$/),
});

/** A disk or mount point whose data is not in the source. */
const MissingDiskSchema = DiskSchema.pick({ id: true, from: true, path: true, isReadonly: true, bytes: true }).extend({
  /** Where it was on the former host, unless it was a volume. */
  hostPath: z.string().optional(),
  /** The loose file that the user has not restored. */
  file: z.string().optional(),
});

const AddressSchema = z.object({
  from,
  family: z.literal([4, 6]),
  /** With its prefix length, or `dhcp`, `auto` or `manual`. */
  address: z.string(),
  gateway: z.string(),
});

const CloudInitSchema = z.object({
  from,
  user: z.string(),
  password: z.string(),
  sshKeys: z.array(z.string()),
  nameservers: z.array(z.string()),
  searchDomains: z.array(z.string()),
});

const NicSchema = z.object({
  id: z.string(),
  from,
  /** In lower case. `virtio`, `veth`, or an emulated card. */
  model: z.string(),
  network: z.string(),
  hwaddr: z.string().optional(),
  /** The name of the interface. In a VM, Linux derives it from the PCI slot. */
  name: z.string().optional(),
  vlan: sourced(positive).optional(),
  isDisconnected: z.boolean(),
  /** The former hypervisor filters its traffic. */
  firewall: sourced(z.literal(true)).optional(),
  addresses: z.array(AddressSchema).optional(),
  options: settings(/^(limits\.max|mtu|vlan\.tagged)$/),
});

/** The reader's explanation for items that have no field here. */
const RemarkSchema = z.object({
  from,
  outcome: z.enum(['omitted', 'unneeded']),
  text: z.string(),
  /** Set if the user has something to do about it. */
  concern: z.object({ topic: z.enum(['boots', 'reachable', 'data', 'other']), blocks: z.boolean() }).optional(),
});

export const GuestSchema = z.object({
  format: z.enum(['ovf', 'vmx', 'proxmox']),
  type: z.enum(['container', 'virtual-machine']),
  items: z.array(ItemSchema),
  name: sourced(z.string()).optional(),
  notes: sourced(z.string()).optional(),
  tags: sourced(z.array(z.string())).optional(),
  architecture: sourced(z.string()).optional(),
  isWindows: sourced(z.boolean()).optional(),
  cpus: sourced(positive).optional(),
  memoryBytes: sourced(positive).optional(),
  /** Undefined: not stated. */
  firmware: sourced(z.enum(['bios', 'efi', 'secure-boot'])).optional(),
  /** The device in the VMA archive. */
  uefiVariables: sourced(z.string()).optional(),
  /** The device in the VMA archive with its state. Empty: the source has no state. */
  tpm: sourced(z.string()).optional(),
  uuid: sourced(z.string()).optional(),
  autostart: sourced(z.boolean()).optional(),
  isProtected: sourced(z.boolean()).optional(),
  isPrivileged: sourced(z.boolean()).optional(),
  hasNesting: sourced(z.boolean()).optional(),
  keys: settings(/^(boot\.|environment\.|limits\.|linux\.sysctl\.|security\.syscalls\.intercept\.mknod$)/),
  cloudInit: CloudInitSchema.optional(),
  missingDisks: z.array(MissingDiskSchema).max(MISSING_DISKS_MAX).optional(),
  /** In the order of their buses and addresses. */
  disks: z.array(DiskSchema).max(DISKS_MAX),
  nics: z.array(NicSchema).max(NICS_MAX),
  /** IDs of disks, also missing ones, and of NICs. */
  bootOrder: sourced(z.array(z.string())).optional(),
  remarks: z.array(RemarkSchema),
});

export type Guest = z.infer<typeof GuestSchema>;
export type GuestDisk = z.infer<typeof DiskSchema>;
export type GuestNic = z.infer<typeof NicSchema>;
export type GuestAddress = z.infer<typeof AddressSchema>;
export type GuestSetting = NonNullable<Guest['keys']>[number];
export type MissingDisk = z.infer<typeof MissingDiskSchema>;
export type Item = z.infer<typeof ItemSchema>;
export type Remark = z.infer<typeof RemarkSchema>;

export interface Sourced<T> {
  readonly value: T;
  readonly from: number[];
}

/** The disk that boots is first, and the others keep their order. */
export function bootDiskFirst({ disks, bootOrder }: Pick<Guest, 'disks' | 'bootOrder'>): GuestDisk[] {
  const boot = bootOrder?.value.map((id) => disks.find((disk) => disk.id === id)).find(Boolean);
  return boot === undefined ? disks : [boot, ...disks.filter((disk) => disk !== boot)];
}
