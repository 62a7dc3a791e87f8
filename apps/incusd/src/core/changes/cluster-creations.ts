import { Inject, Injectable } from '@nestjs/common';
import { Fault, messageOf } from '@incus/base/fault.js';
import type { AnnouncedEvent, Store, Tx } from '@incus/db/store/store.js';
import { StoreOf } from '../store.port.js';
import { ChangeRunner, isUnknownOutcome } from './change-runner.js';
import type { JournalRecord } from './records.js';

export interface InsertedRows {
  readonly id: number;
  /** False if it was defined before, and so stays for a retry after a failure. */
  readonly isNew: boolean;
}

/** What differs between pools and networks. */
export interface ClusterObjects {
  /** Creates the part of each member that lacks it. */
  make(id: number): Promise<void>;
  markCreated(tx: Tx, id: number): Promise<void>;
  /** Deletes the rows. Each member then removes its part. */
  undo(id: number): Promise<void>;
}

/** The record stays, and its handler finishes or undoes the creation. */
function unfinished(cause: unknown): never {
  throw new Fault('unknown-outcome', `The creation has begun, and its outcome is not known: ${messageOf(cause)}`, {}, { cause });
}

/** Creates a pool or a network on all members. Its row is unusable until then, so the journal finishes what a crash has interrupted. */
@Injectable()
export class ClusterCreations {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(ChangeRunner) private readonly changes: ChangeRunner,
  ) {}

  /** @param record Undefined if the object is defined already. */
  run(
    record: JournalRecord<'cluster-creation'> | undefined,
    objects: ClusterObjects,
    insert: () => Promise<InsertedRows>,
    event: AnnouncedEvent,
  ): Promise<void> {
    const create = async (): Promise<void> => this.finish(objects, await insert(), event);
    if (record === undefined) return create();
    // A definite failure has undone everything, or has found the rows of a different request.
    return this.changes.run([{ records: [record], apply: create }]);
  }

  async finish(objects: ClusterObjects, { id, isNew }: InsertedRows, event: AnnouncedEvent): Promise<void> {
    const undo = async (error: unknown): Promise<never> => {
      if (isNew) await objects.undo(id).catch(unfinished);
      throw error;
    };
    await objects.make(id).catch(undo);
    const commit = this.store.transaction(async (tx) => {
      await objects.markCreated(tx, id);
      if (isNew) tx.emit(event);
      else event.check?.(tx);
    });
    await commit.catch((error: unknown) => (isUnknownOutcome(error) ? unfinished(error) : undo(error)));
  }
}
