import { Inject, Injectable } from '@nestjs/common';
import { type Fault, faultFrom } from '@incus/base/fault.js';
import { invariant } from '@incus/base/invariant.js';
import type { Store } from '@incus/db/store/store.js';
import { storagePoolNames } from '@incus/db/repositories/storage/storage-pools.repository.js';
import { Log } from '../log.js';
import { Retries } from '../retries.js';
import { StoreOf } from '../store.port.js';
import { Journal, keyOf } from './journal.js';
import type { RecordHandler, RecordHandlers } from './record-handler.js';
import { describe, type JournalRecord, placeOf, type RecordKind, type Subject, subjectsOf } from './records.js';

const CATCH_UP_MS = 5_000;

/** A migrated VM is paused at both ends until its move is recovered. */
const MOVE_RETRY_MS_MAX = 5_000;

export interface Failure {
  readonly record: JournalRecord;
  readonly error: unknown;
}

const isRename = ({ kind }: JournalRecord): boolean => kind === 'instance-rename' || kind === 'volume-rename';

/** Renames come first, because the other records find their data by name. Snapshots need the content of their volume in place. */
const rank = (record: JournalRecord): number => (isRename(record) ? 0 : 'snapshot' in record ? 2 : 1);

const concerns = (record: JournalRecord, subjects: readonly Subject[]): boolean => subjectsOf(record).some((one) => subjects.includes(one));

/** A removal under the wrong name would delete what an unfinished rename has left there. */
export const blockingRename = (failures: readonly Failure[], record: JournalRecord): Failure | undefined =>
  failures.find((failure) => isRename(failure.record) && concerns(failure.record, subjectsOf(record)));

export const unfinished = ({ record, error }: Failure): Fault => faultFrom(`An earlier ${describe(record)} could not be completed`, error);

/**
 * Finishes or undoes pending records: at the start of the daemon, whenever their object is locked, and in the background until that
 * succeeds.
 */
@Injectable()
export class Recovery {
  private handlers: RecordHandlers | undefined;
  /** Counts the events after which a transaction of this member may still be committed. The first is the end of the last daemon. */
  private doubts = 1;
  private fencedDoubts = 0;
  private readonly retries = new Retries<string>((record, error) =>
    this.log.warn({ err: error, record }, 'could not complete an interrupted change; retrying'),
  );

  constructor(
    @StoreOf private readonly store: Store,
    @Inject(Journal) private readonly journal: Journal,
    @Log private readonly log: Log,
  ) {}

  register(handlers: RecordHandlers): void {
    this.handlers = handlers;
  }

  /** Call after a commit with an unknown outcome. */
  doubt(): void {
    this.doubts++;
  }

  /** Does not wait for a running attempt, which may depend on a silent pool. The next start repeats it. */
  stop(): void {
    void this.retries.stop();
  }

  /** At the start of the daemon, as soon as the handlers of these kinds can work. */
  async ofKinds(...kinds: readonly RecordKind[]): Promise<void> {
    await this.attempt(this.journal.pending().filter(({ kind }) => kinds.includes(kind)));
  }

  /** For a pool that has become available while the daemon serves requests. */
  async ofPool(pool: string): Promise<void> {
    for (const record of sorted(this.journal.pending())) if (placeOf(record).pool === pool) await this.retryNow(record);
  }

  /** @returns The records that are still pending. */
  ofSubjects(subjects: readonly Subject[]): Promise<readonly Failure[]> {
    return this.attempt(this.journal.pending().filter((record) => concerns(record, subjects)));
  }

  /** @throws Fault if a record stays pending that forbids the use of its object */
  async beforeUse(...subjects: readonly Subject[]): Promise<void> {
    const failure = (await this.ofSubjects(subjects)).find(({ record }) => {
      const stored = this.journal.find(record);
      return stored !== undefined && this.handlerOf(stored).blocksUse?.(stored) === true;
    });
    if (failure !== undefined) throw unfinished(failure);
  }

  /** Resolves after the first attempt, also after one that failed. */
  retryNow(record: JournalRecord): Promise<void> {
    return this.retries.run(keyOf(record), () => this.retry(record));
  }

  retryLater(record: JournalRecord): void {
    this.retries.later(keyOf(record), () => this.retry(record), record.kind === 'instance-move' ? MOVE_RETRY_MS_MAX : undefined);
  }

  /** Finishes or undoes a step whose outcome is known. The caller deletes the record afterwards. */
  async conclude(record: JournalRecord, isCommitted: boolean): Promise<void> {
    const handler = this.handlerOf(record);
    try {
      await (isCommitted ? handler.finish?.(record) : handler.undo(record));
    } catch (error) {
      await this.storeOutcome(record, isCommitted);
      throw error;
    }
  }

  /** See {@link RecordHandler.requireFree}. */
  async requireFree(records: readonly JournalRecord[]): Promise<void> {
    for (const record of records) await this.handlerOf(record).requireFree?.(record);
  }

  async storeOutcome(record: JournalRecord, isCommitted: boolean): Promise<void> {
    const decided = this.handlerOf(record).withOutcome?.(record, isCommitted);
    if (decided !== undefined) await this.journal.write(decided);
  }

  private async attempt(records: readonly JournalRecord[]): Promise<readonly Failure[]> {
    const failures: Failure[] = [];
    for (const record of sorted(records)) {
      try {
        const rename = blockingRename(failures, record);
        if (rename !== undefined) throw unfinished(rename);
        await this.recover(record);
      } catch (error) {
        failures.push({ record, error });
        this.log.error({ err: error, record: keyOf(record) }, 'could not complete an interrupted change');
        this.retryLater(record);
      }
    }
    return failures;
  }

  private recover(pending: JournalRecord): Promise<void> {
    return this.journal.resolve(pending, async (record) => {
      const handler = this.handlerOf(record);
      await this.catchUp();
      if (this.hasLostPool(record)) return this.log.warn({ record: keyOf(record) }, 'dropped an interrupted change of a deleted pool');
      const isCommitted = this.store.readNow((view) => handler.isCommitted(view, record));
      if (isCommitted) await handler.redo?.(record);
      await this.conclude(record, isCommitted);
      this.log.info({ record: keyOf(record) }, 'completed an interrupted change');
    });
  }

  /** Afterwards the rows can decide. */
  private async catchUp(): Promise<void> {
    const { doubts, store } = this;
    await store.caughtUp(Math.max(CATCH_UP_MS, store.readPatienceMs));
    // The log of a single server has no entries that others could commit later.
    if (this.fencedDoubts === doubts || store.log.status().members.length === 1) return;
    await store.fence();
    this.fencedDoubts = Math.max(this.fencedDoubts, doubts);
  }

  /** The records of pools and gateways have the configuration that their handlers need. */
  private hasLostPool(record: JournalRecord): boolean {
    if (['pool-creation', 'cluster-creation', 'gateway-change'].includes(record.kind)) return false;
    return !this.store.readNow(storagePoolNames).includes(placeOf(record).pool);
  }

  private async retry(record: JournalRecord): Promise<void> {
    if (this.journal.find(record) === undefined || this.journal.isOpen(record)) return;
    const work = async (): Promise<void> => {
      const renames = this.journal.pending().filter((one) => isRename(one) && concerns(one, subjectsOf(record)));
      for (const one of isRename(record) ? [record] : [...renames, record]) await this.recover(one);
    };
    // Requests must not wait behind a retry that waits for a quorum.
    await this.catchUp();
    await (this.handlerOf(record).lock?.(record, work) ?? work());
  }

  private handlerOf({ kind }: JournalRecord): RecordHandler<RecordKind> {
    invariant(this.handlers !== undefined, 'the handlers are registered before the first change');
    return this.handlers[kind];
  }
}

const sorted = (records: readonly JournalRecord[]): JournalRecord[] => records.toSorted((a, b) => rank(a) - rank(b));
