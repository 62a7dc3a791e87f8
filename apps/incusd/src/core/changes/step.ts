import type { Undo } from '@incus/base/undo.js';
import type { Tx } from '@incus/db/store/store.js';
import type { JournalRecord } from './records.js';

/** Commits a change, and calls `rows` in its transaction. */
export type Commit = (rows: (tx: Tx) => Promise<void>) => Promise<void>;

export interface Step {
  /** Describe what `apply` does to the pools. Once it has succeeded, their handlers undo or finish it. */
  readonly records?: readonly JournalRecord[];
  /** The creations that are undone after the commit. That is how data is deleted. */
  readonly removes?: readonly JournalRecord[];
  /** @param undo Runs if this step fails. In a step without records, it also runs if a later step or the commit fails. */
  readonly apply?: (undo: Undo) => Promise<unknown>;
  /** Runs in the one transaction that commits the change. */
  readonly rows?: (tx: Tx) => Promise<unknown>;
}
