import type { InstanceDriver, InstanceRef } from '../driver.js';
import type { InstanceSpec } from '../spec/instance-spec.js';
import type { GuestProblem, MemoryShortfall } from '../guest-reports.js';

/** Ability to resume a halted guest, and to see whether it follows its limits. */
export interface GuestWatching {
  /** Resumes a halted guest, and watches whether it keeps running. @returns The problem that halted it again. */
  resumeHalted(spec: InstanceSpec): Promise<GuestProblem | undefined>;
  /** @returns Undefined when the guest has no more memory than its limit. */
  unreleasedMemory(spec: InstanceSpec): Promise<MemoryShortfall | undefined>;
  /**
   * Tells the guest the size that a disk has on the host. A call before the disk grows tests whether that will work.
   * @returns False when the disk cannot be resized while the guest runs.
   */
  announceDiskSize(ref: InstanceRef, device: string, path: string): Promise<boolean>;
}

export const watchesGuests = (driver: InstanceDriver): driver is InstanceDriver & GuestWatching => 'resumeHalted' in driver;
