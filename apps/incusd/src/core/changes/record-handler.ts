import type { View } from '@incus/db/store/store.js';
import type { JournalRecord, RecordKind } from './records.js';

/**
 * Ends the step that a record describes. The runner calls `finish` or `undo` after every change, and recovery calls the same methods
 * after a crash. So each must be safe to repeat, wherever the step stopped.
 */
export interface RecordHandler<Kind extends RecordKind> {
  /** Runs before the record is written. @throws Fault if `undo` would remove data that is already there */
  requireFree?(record: JournalRecord<Kind>): Promise<void>;
  /** The rows decide. */
  isCommitted(view: View, record: JournalRecord<Kind>): boolean;
  /** Removes what the step kept for its undo. */
  finish?(record: JournalRecord<Kind>): Promise<void>;
  undo(record: JournalRecord<Kind>): Promise<void>;
  /** Only in the recovery of a committed step, whose effect a power cut may have lost. */
  redo?(record: JournalRecord<Kind>): Promise<void>;
  /** For a record that has to stay while its rows can change again: the same record with the outcome in it. */
  withOutcome?(record: JournalRecord<Kind>, isCommitted: boolean): JournalRecord<Kind>;
  /** Whether its object must not be used while the record is pending, because a later recovery could discard what is written. */
  blocksUse?(record: JournalRecord<Kind>): boolean;
  /** Takes the lock of its object, for a retry in the background. */
  lock?(record: JournalRecord<Kind>, work: () => Promise<void>): Promise<void>;
}

export type RecordHandlers<Kinds extends RecordKind = RecordKind> = { readonly [Kind in Kinds]: RecordHandler<Kind> };

/** The handler of a record whose recovery compares rows and host by itself, whatever the outcome. */
export const reconciling = <Kind extends RecordKind>(
  reconcile: (record: JournalRecord<Kind>) => Promise<unknown>,
): RecordHandler<Kind> => ({
  isCommitted: () => false,
  undo: async (record) => void (await reconcile(record)),
});
