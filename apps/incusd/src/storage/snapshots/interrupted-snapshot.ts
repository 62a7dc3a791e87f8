import type { IntentDetail } from '@incus/db/local/local-store.js';

/** The snapshots of one volume, on disk and in the database. */
export interface SnapshotPlaces {
  isStored(name: string): boolean;
  isOnDisk(name: string): Promise<boolean>;
  rename(name: string, newName: string): Promise<void>;
  /** Safe to repeat. */
  delete(name: string): Promise<void>;
}

/** Completes a change of a snapshot that a crash or failure interrupted: the row decides. Safe to repeat. */
export async function completeSnapshot({ kind, snapshot, value }: IntentDetail, snapshots: SnapshotPlaces): Promise<void> {
  if (kind === 'presence') {
    if (!snapshots.isStored(snapshot)) await snapshots.delete(snapshot);
    return;
  }
  const [wanted, other] = snapshots.isStored(value) ? [value, snapshot] : [snapshot, value];
  if (!(await snapshots.isOnDisk(wanted)) && (await snapshots.isOnDisk(other))) await snapshots.rename(other, wanted);
}
