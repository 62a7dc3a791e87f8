import type { View } from '@incus/db/store/store.js';
import type { RecordHandler } from '../../changes/record-handler.js';
import type { JournalRecord } from '../../changes/records.js';

type Creation = 'instance-snapshot' | 'volume-snapshot';
type Rename = 'instance-snapshot-rename' | 'volume-snapshot-rename';

/** The snapshots of one volume, on disk and in the database. */
export interface SnapshotPlaces {
  isStored(view: View, name: string): boolean;
  isOnDisk(name: string): Promise<boolean>;
  rename(name: string, newName: string): Promise<void>;
  /** Safe to repeat. */
  delete(name: string): Promise<void>;
}

export const snapshotHandler = <Kind extends Creation>(placesOf: (record: JournalRecord<Kind>) => SnapshotPlaces): RecordHandler<Kind> => ({
  isCommitted: (view, record) => placesOf(record).isStored(view, record.snapshot),
  undo: (record) => placesOf(record).delete(record.snapshot),
});

export const snapshotRenameHandler = <Kind extends Rename>(
  placesOf: (record: JournalRecord<Kind>) => SnapshotPlaces,
): RecordHandler<Kind> => ({
  isCommitted: (view, record) => placesOf(record).isStored(view, record.newName),
  redo: (record) => renameIfNeeded(placesOf(record), record.snapshot, record.newName),
  undo: (record) => renameIfNeeded(placesOf(record), record.newName, record.snapshot),
});

async function renameIfNeeded(snapshots: SnapshotPlaces, from: string, to: string): Promise<void> {
  if (!(await snapshots.isOnDisk(to)) && (await snapshots.isOnDisk(from))) await snapshots.rename(from, to);
}
