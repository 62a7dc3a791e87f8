import type { View } from '@incus/db/store/store.js';
import type { RecordHandler } from '../../core/changes/record-handler.js';
import type { JournalRecord } from '../../core/changes/records.js';

type Creation = 'instance-snapshot' | 'volume-snapshot';
type Rename = 'instance-snapshot-rename' | 'volume-snapshot-rename';

/** The snapshots of one volume, on disk and in the database. */
export interface SnapshotPlaces {
  /** Undefined if the snapshot has no row. */
  idOf(view: View, name: string): number | undefined;
  isOnDisk(name: string): Promise<boolean>;
  rename(name: string, newName: string): Promise<void>;
  /** Safe to repeat. */
  delete(name: string): Promise<void>;
}

export const snapshotHandler = <Kind extends Creation>(placesOf: (record: JournalRecord<Kind>) => SnapshotPlaces): RecordHandler<Kind> => ({
  isCommitted: (view, record) => placesOf(record).idOf(view, record.snapshot) !== record.replaces?.id,
  async finish(record) {
    if (record.replaces !== undefined) await placesOf(record).delete(record.replaces.aside);
  },
  async undo(record) {
    const [snapshots, { snapshot, replaces }] = [placesOf(record), record];
    if (replaces === undefined) return snapshots.delete(snapshot);
    if (!(await snapshots.isOnDisk(replaces.aside))) return;
    await snapshots.delete(snapshot);
    await snapshots.rename(replaces.aside, snapshot);
  },
});

export const snapshotRenameHandler = <Kind extends Rename>(
  placesOf: (record: JournalRecord<Kind>) => SnapshotPlaces,
): RecordHandler<Kind> => ({
  isCommitted: (view, record) => placesOf(record).idOf(view, record.newName) !== undefined,
  redo: (record) => renameIfNeeded(placesOf(record), record.snapshot, record.newName),
  undo: (record) => renameIfNeeded(placesOf(record), record.newName, record.snapshot),
});

async function renameIfNeeded(snapshots: SnapshotPlaces, from: string, to: string): Promise<void> {
  if (!(await snapshots.isOnDisk(to)) && (await snapshots.isOnDisk(from))) await snapshots.rename(from, to);
}
