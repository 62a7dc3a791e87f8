import type { MarkOrder } from '../../disk/changes/change-records.js';
import type { DiskView } from '../../disk/disk-view.js';
import type { InstanceDriver, InstanceRef } from '../driver.js';
import type { InstanceSpec } from '../spec/instance-spec.js';

export interface WantedDisk {
  readonly device: string;
  /** The file or block device that the VM must have as this device. */
  readonly path: string;
  /** Undefined: its changes are not followed. */
  readonly order: MarkOrder | undefined;
}

export interface OpenDiskViews {
  /** In the order of the disks. */
  readonly views: readonly DiskView[];
  close(): Promise<void>;
}

/** Reads the disks of a running VM as they were at one instant. */
export interface DiskViewAccess<Spec extends InstanceSpec = InstanceSpec> {
  /**
   * Uses the VM's one NBD server: see `NbdAccess.serveSnapshot`.
   * @returns Undefined if these disks cannot be exported.
   */
  open(spec: Spec, disks: readonly WantedDisk[]): Promise<OpenDiskViews | undefined>;
  /** Removes the bitmaps of marks, where the VM has them. */
  removeBitmaps(ref: InstanceRef, bitmaps: readonly string[]): Promise<void>;
  /** Has the guest write its caches to its disks, if it has an agent. Takes a few seconds at most. @throws Fault if that fails */
  flushGuest(spec: Spec): Promise<void>;
}

export const hasDiskViews = (driver: InstanceDriver): driver is InstanceDriver & { readonly diskViews: DiskViewAccess } =>
  'diskViews' in driver;
