import type { StorageVolumeRecord } from '@incus/db/repositories/storage/storage-volumes.repository.js';
import type { DiskView } from '@incus/drivers/disk/disk-view.js';
import { port } from '../../core/port.js';

export interface DiskViewOrder {
  /** Who follows the changes of the disk, such as `backup`. Each reader has its own record of changes. */
  readonly reader: string;
  /** Names this view. A reader never uses a name twice. */
  readonly mark: string;
  /** The mark of the view that the reader has. Undefined: it has none. */
  readonly since: string | undefined;
}

export interface DiskViewsRequest {
  /** Disks on this member: the root disk of one VM and block volumes that are attached to it, or one custom block volume. */
  readonly disks: readonly (DiskViewOrder & { readonly volume: StorageVolumeRecord })[];
  /** Flushes the guest's file systems before the instant, if it has an agent. They are not frozen. */
  readonly quiesce: boolean;
  /** Called right after the instant, while holding the instance's lock: for NVRAM and TPM state. Keep it short. */
  readonly atInstant?: () => Promise<void>;
  /** Pauses the VM from before the instant until `atInstant` has ended. */
  readonly pauses?: boolean;
  readonly signal: AbortSignal;
}

/** Reads disks as they were at one instant, whether or not a VM is writing to them, and knows what has changed since an earlier one. */
export interface DiskViews {
  /**
   * The views, in the order of the disks, are valid until `work` ends. A later request gets the changes since these marks if `work`
   * succeeded, and in any case those since the marks in `since`: so a reader may crash, or fail, before it has stored the new mark.
   * Must not be called while holding the lock of the instance or volume. Waits for other readers of the same VM. A stop, start, move or
   * deletion may interrupt it: the views then fail with a Fault `conflict`.
   */
  read<T>(request: DiskViewsRequest, work: (views: readonly DiskView[]) => Promise<T>): Promise<T>;
  /** Stops following the changes for this reader. Safe to repeat. */
  forget(volume: StorageVolumeRecord, reader: string): Promise<void>;
}

export const DiskViews = port('DiskViews');
