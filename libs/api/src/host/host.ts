/**
 * The disks, interfaces and log of one host, for administrators. `target` chooses the member. Extension `x_host`.
 *
 * | Route | Does |
 * |---|---|
 * | `GET /1.0/x-host/disks` | Lists the {@link HostDisk}s |
 * | `GET /1.0/x-host/smart` | Lists their {@link DiskSmart} |
 * | `GET /1.0/x-host/interfaces` | Lists the {@link HostNic}s |
 * | `GET /1.0/x-host/log` | Lists the last {@link HostLogEntry}s of the daemon, the oldest first |
 * | `POST /1.0/x-host/reboot` | Reboots a server that is not in a cluster |
 */

export interface HostDisk {
  /** The kernel's name, such as `sdb`. */
  name: string;
  /** For the `source` of a pool: a link in `/dev/disk/by-id` if the disk has one. */
  path: string;
  model: string;
  serial: string;
  /** Such as `sata` or `nvme`. Empty if unknown. */
  transport: string;
  rotational: boolean;
  /** In bytes. */
  size: number;
  /** It has no partitions, signatures, mounts or holders, and no instance has it as a device. */
  empty: boolean;
  /** Why it is not empty, such as `2 partitions` or `mounted at /srv`. */
  contents: string[];
  /** The URLs of the pools on it, and of the instances that have it as a device. */
  used_by: string[];
}

/** `warning`: it passes its own check, but reports errors. `unknown`: smartctl is missing or has failed. */
export type SmartStatus = 'passed' | 'warning' | 'failed' | 'asleep' | 'unsupported' | 'unknown';

export interface SmartAttribute {
  name: string;
  raw: string;
  /** ATA only: the normalized value, and the one at which the attribute fails. */
  value: number | null;
  threshold: number | null;
  failing: boolean;
}

export interface DiskSmart {
  /** As in {@link HostDisk}. */
  name: string;
  status: SmartStatus;
  /** The errors of the disk, or why its status is not known. */
  message: string;
  temperature_celsius: number | null;
  power_on_hours: number | null;
  /** How much of its rated endurance an SSD has used. It can exceed 100. */
  wear_percent: number | null;
  attributes: SmartAttribute[];
}

export interface HostNic {
  name: string;
  /** `physical`, or the kernel's kind, such as `bond`, `vlan` or `bridge`. */
  type: string;
  state: 'up' | 'down' | 'no-carrier';
  hwaddr: string;
  mtu: number;
  /** In Mbit/s. Null if the driver reports none. */
  speed: number | null;
  /** With their prefix lengths, without link-local ones. */
  addresses: string[];
  /** The bond or bridge that it is a port of. */
  master: string;
  /** The interface that a VLAN or macvlan is on. */
  parent: string;
  vlan: number | null;
  bond_mode: string;
}

export interface HostLogEntry {
  /** RFC 3339. Empty, like `level`, for a line that is not the daemon's JSON. */
  time: string;
  level: string;
  message: string;
  context: Record<string, string>;
}
