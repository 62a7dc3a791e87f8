import type { VolumeKey } from '@incus/db/repositories/storage/storage-volumes.repository.js';
import type { View } from '@incus/db/store/store.js';
import { attachmentsOf, isOfRunning } from '@incus/db/repositories/storage/volume-attachments.js';

/** Whether an instance that runs, on whichever member, attaches the custom volume. The database knows of all of them. */
export const isUsedByRunning = (view: View, volume: Omit<VolumeKey, 'type'>): boolean => attachmentsOf(view, volume).some(isOfRunning);
