import type { VolumeKey } from '@incus/db/repositories/storage/storage-volumes.repository.js';
import { port } from '../../core/port.js';

/** The running VMs that have a custom block volume. Implemented by the instances feature. */
export interface AttachedDisks {
  /** Call before the volume grows. @throws Fault `invalid` when a running VM could not follow */
  requireResizable(volume: VolumeKey): Promise<void>;
  /** Tells the guests on this member the new size. @returns A warning for each VM that sees it only later. */
  announceSize(volume: VolumeKey): Promise<string[]>;
}

export const AttachedDisks = port('AttachedDisks');
