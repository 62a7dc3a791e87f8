/** What a driver reports of a running VM that fails, or that differs from its configuration. */

/** Whether a report is about the device with this name. A driver's own ids cannot be turned back into names. */
export type DeviceMatch = (device: string) => boolean;

export interface GuestProblem {
  /** `no-space`: a file system or a thin pool is full, or a quota is used up. `crash`: the hypervisor cannot continue the guest. */
  readonly kind: 'no-space' | 'io-error' | 'panic' | 'watchdog' | 'crash' | 'unresponsive';
  /** The guest runs no instruction until it is resumed. */
  readonly isHalted: boolean;
  /** Finds the disks that failed. */
  readonly concerns?: DeviceMatch;
  /** The error text of the host. */
  readonly reason?: string;
}

/** `ejected`: the guest opened the tray of a CD-ROM. `released`: it gave up a disk while no request waited for that. */
export type DiskLoss = 'ejected' | 'released';

export interface MemoryShortfall {
  readonly wantedBytes: number;
  readonly actualBytes: number;
}
