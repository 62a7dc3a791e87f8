/** The rates per second that a disk may reach for some seconds. Each needs the matching limit. */
export interface DiskBurst {
  readonly bytes?: number;
  readonly operations?: number;
  readonly seconds: number;
}

/** I/O limits of a disk. Undefined: unlimited. */
export interface DiskLimits {
  readonly readBytesPerSecond?: number;
  readonly readsPerSecond?: number;
  readonly writtenBytesPerSecond?: number;
  readonly writesPerSecond?: number;
  /** For VMs only. */
  readonly readBurst?: DiskBurst;
  readonly writeBurst?: DiskBurst;
}

/** A disk of a VM. Everything is resolved: no pool names, no relative sources. */
export interface DiskSpec {
  /** Name of the device in the instance's configuration. */
  readonly device: string;
  /**
   * A raw disk image, an ISO image or a block device of the host; or a disk that the driver makes: `agent` holds the agent,
   * `cloud-init` the instance's seed for cloud-init.
   */
  readonly source: { readonly path: string } | { readonly made: 'agent' | 'cloud-init' };
  /** The root disk or the firmware's settings: QEMU locks it against other processes. Other disks may be attached several times. */
  readonly isOwn?: boolean;
  /** A custom volume of a pool. */
  readonly isVolume?: boolean;
  /** World Wide Name, as `0x` and up to 16 hex digits. On `virtio-scsi` only. */
  readonly wwn?: string;
  /** The guest sees a disk or a CD-ROM. */
  readonly kind: 'disk' | 'cdrom';
  readonly readonly: boolean;
  readonly bus: 'virtio-scsi' | 'virtio-blk' | 'nvme' | 'usb' | 'sata';
  readonly cache: 'none' | 'writeback' | 'unsafe';
  /** On `virtio-blk`: it has an I/O thread of its own, with at most so many workers. */
  readonly threads?: number;
  /** The highest boots first. */
  readonly bootPriority: number;
  readonly limits: DiskLimits;
}
