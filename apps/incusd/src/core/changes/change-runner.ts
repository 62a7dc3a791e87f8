import { Inject, Injectable } from '@nestjs/common';
import { Fault, faultFrom } from '@incus/base/fault.js';
import { Undo } from '@incus/base/undo.js';
import type { Store, Tx } from '@incus/db/store/store.js';
import type { ChangeEffect } from '@incus/api/server/change-plan.js';
import { lanes } from '@incus/drivers/host/lanes/lanes.js';
import { isLaneFault } from '@incus/drivers/host/lanes/lane.js';
import { OrderedLocks } from './ordered-locks.js';
import { Log } from '../log.js';
import { StoreOf } from '../store.port.js';
import { refusalOf } from '../stalls.js';
import { Journal } from './journal.js';
import { addsData, describe, type JournalRecord, moveSubject, type Subject, subjectsOf, placeOf } from './records.js';
import { blockingRename, type Failure, Recovery, unfinished } from './recovery.js';
import type { Change, ObjectKind } from './participant.js';
import { Participants } from './participants.js';
import type { Commit, Step } from './step.js';

interface Progress {
  readonly undo: Undo;
  /** The records that this change has not deleted yet. */
  readonly open: Set<JournalRecord>;
  /** Those whose step has had no effect. They are deleted without their handler. */
  readonly unused: Set<JournalRecord>;
  readonly failures: Failure[];
}

export const isUnknownOutcome = (error: unknown): boolean => error instanceof Fault && error.kind === 'unknown-outcome';

/** Whether a failed step may have left an effect. */
export const leftEffects = (error: unknown): boolean =>
  isUnknownOutcome(error) || isLaneFault(error) || (error instanceof Fault && error.detail['leftBehind'] !== undefined);

/** No lock of an instance covers a name that is about to be taken or freed. */
const namesOf = (record: JournalRecord): readonly Subject[] =>
  record.kind === 'instance-creation' || record.kind === 'instance-rename' ? subjectsOf(record) : [];

const snapshotsOf = (record: JournalRecord): readonly string[] =>
  'snapshot' in record ? [record.snapshot, ...('newName' in record ? [record.newName] : [])] : [];

/** Data that could not be removed blocks only its own name, and the renames that would leave it behind. */
function blocks(pending: JournalRecord, wanted: JournalRecord): boolean {
  if (pending.kind === 'instance-creation') return pending.volume.pool === placeOf(wanted).pool;
  if (pending.kind !== 'instance-snapshot' && pending.kind !== 'volume-snapshot') return true;
  // The name may still lead to the wrong snapshot.
  if (pending.replaces !== undefined) return true;
  return 'snapshot' in wanted ? snapshotsOf(wanted).includes(pending.snapshot) : !/-(restore|update)$/.test(wanted.kind);
}

const poolsOf = (records: readonly JournalRecord[]): Set<string> =>
  new Set(records.flatMap((record) => ('volume' in record || 'bucket' in record ? [placeOf(record).pool] : [])));

const nounOf = ({ kind }: JournalRecord): string => (kind.endsWith('snapshot') ? 'snapshot' : kind.replace('-creation', ''));

/** Runs changes of pools and rows, whole or not at all. See "A change" in docs/architecture.md. */
@Injectable()
export class ChangeRunner {
  private readonly names = new OrderedLocks<Subject>('instance name');
  private syncPool: ((pool: string) => Promise<void>) | undefined;

  constructor(
    @StoreOf private readonly store: Store,
    @Inject(Journal) private readonly journal: Journal,
    @Inject(Recovery) private readonly recovery: Recovery,
    @Inject(Participants) private readonly participants: Participants,
    @Log private readonly log: Log,
  ) {}

  /** The storage feature depends on this class, so it cannot be injected. */
  connect(syncPool: (pool: string) => Promise<void>): void {
    this.syncPool = syncPool;
  }

  /**
   * Call it while holding the locks of the objects that change.
   * @param commit Replaces the transaction, and calls `rows` in its own.
   */
  async run(steps: readonly Step[], commit?: Commit): Promise<void> {
    const [records, removed] = [steps.flatMap((step) => step.records ?? []), steps.flatMap((step) => step.removes ?? [])];
    // In a stalled pool, a change fails before it has any effect.
    for (const pool of poolsOf([...records, ...removed])) await lanes.ofPool(pool)?.ready();
    // A new volume must not be taken for the one that an earlier move left under its name.
    await this.requireRecovered(records.flatMap((record) => (record.kind === 'instance-creation' ? [moveSubject(record.volume)] : [])));
    await this.names.runAll([...records, ...removed].flatMap(namesOf), async () => {
      // A deletion is the way out for an object whose recovery keeps failing.
      const stuck = await this.recovery.ofSubjects(removed.flatMap(subjectsOf));
      const blocking = (await this.recovery.ofSubjects(records.flatMap(subjectsOf))).find(({ record }) =>
        records.some((one) => blocks(record, one)),
      );
      if (blocking !== undefined) throw unfinished(blocking);
      await this.recovery.requireFree(records);
      await this.journal.open([...records, ...removed]);
      // A record that may have replaced a pending one is left to recovery.
      const unused = new Set([...records, ...(stuck.length === 0 ? removed : [])]);
      const open = new Set([...records, ...removed]);
      try {
        await Undo.run((undo) => this.applyAndCommit(steps, commit, { undo, unused, open, failures: [] }));
        await this.finish(records, removed, open);
      } finally {
        for (const record of open) if (!unused.has(record)) this.defer(record);
        for (const record of unused) this.journal.close(record);
        // The step may have failed because a different member has just taken that name in a shared pool.
        if (unused.size > 0) await this.journal.sync();
      }
    });
  }

  /** As {@link run}, for a rename, restore or deletion of an instance or a custom volume. All features take part in it. */
  async runFor(change: Change<ObjectKind, 'rename' | 'restore' | 'delete'>, steps: readonly Step[], commit?: Commit): Promise<void> {
    this.check(change);
    await this.participants.around(change, (others) =>
      this.run([{ rows: (tx) => this.participants.writeRows(tx, change) }, ...others, ...steps], commit),
    );
  }

  /** @throws Fault if a feature refuses the change */
  check(change: Change): void {
    this.store.readNow((view) => this.participants.check(view, change));
  }

  /** What the features would do in a change. @throws Fault if one refuses it */
  effectsOf(change: Change): ChangeEffect[] {
    return this.store.readNow((view) => this.participants.effects(view, change));
  }

  /**
   * For work that has no commit of its own: the record's handler undoes its effect afterwards.
   * @param isDeferred After such an error that happens in the background.
   */
  async during(record: JournalRecord, work: () => Promise<void>, isDeferred: (error: unknown) => boolean = () => false): Promise<void> {
    const undo = (): Promise<void> => this.end(record, () => this.recovery.conclude(record, false));
    await this.begin(record);
    await work().catch(async (error: unknown) => {
      if (isUnknownOutcome(error)) this.recovery.doubt();
      if (isDeferred(error)) this.defer(record);
      else await Promise.allSettled([undo()]);
      throw error;
    });
    await undo();
  }

  /** For a change that spans several calls, such as one end of a move. Call {@link end} for each record, whatever happens. */
  async begin(...records: readonly JournalRecord[]): Promise<void> {
    await this.requireRecovered(records.flatMap(subjectsOf));
    await this.journal.open(records);
  }

  /** Deletes the record if `conclude` succeeds. Otherwise its handler is tried in the background. */
  async end<T>(record: JournalRecord, conclude: () => Promise<T>): Promise<T> {
    const result = await conclude().catch((error: unknown) => {
      this.log.warn({ err: error }, `could not complete the ${describe(record)}; retrying`);
      this.defer(record);
      throw error;
    });
    this.journal.close(record);
    if (record.kind === 'daemon-storage-move') await this.journal.sync();
    return result;
  }

  /** @throws Fault if a record of these objects stays pending */
  async requireRecovered(subjects: readonly Subject[]): Promise<void> {
    const [failure] = await this.recovery.ofSubjects(subjects);
    if (failure !== undefined) throw unfinished(failure);
  }

  private async applyAndCommit(steps: readonly Step[], commit: Commit | undefined, progress: Progress): Promise<void> {
    for (const step of steps) await this.apply(step, progress);
    await this.syncNewData(steps);
    const rows = async (tx: Tx): Promise<void> => {
      for (const step of steps) await step.rows?.(tx);
    };
    try {
      if (commit !== undefined) await commit(rows);
      else if (steps.some((step) => step.rows !== undefined)) await this.store.transaction(rows);
    } catch (error) {
      if (!isUnknownOutcome(error)) throw error;
      // Nothing is undone until the rows can decide.
      this.recovery.doubt();
      progress.undo.commit();
      progress.unused.clear();
      throw error;
    }
    progress.unused.clear();
  }

  /** The rows must not name data that a power cut could take back. */
  private async syncNewData(steps: readonly Step[]): Promise<void> {
    const added = steps.flatMap((step) => step.records ?? []).filter(addsData);
    for (const pool of poolsOf(added)) await this.syncPool?.(pool);
  }

  private async apply({ records = [], apply }: Step, { undo, unused, open, failures }: Progress): Promise<void> {
    if (records.length === 0) return void (await apply?.(undo));
    try {
      if (apply !== undefined) await Undo.run(apply);
    } catch (error) {
      // The step's own cleanup may have been refused, whatever its error says.
      const isStalled = refusalOf(records.map(placeOf)) !== undefined;
      for (const record of isStalled || leftEffects(error) ? records : []) {
        unused.delete(record);
        await this.recovery.storeOutcome(record, false);
      }
      throw error;
    }
    for (const record of records) {
      unused.delete(record);
      undo.add(`undo the ${describe(record)}`, () => this.conclude(record, false, open, failures));
    }
  }

  /** A record that fails does not stop the others. */
  private async finish(records: readonly JournalRecord[], removed: readonly JournalRecord[], open: Set<JournalRecord>): Promise<void> {
    const failures: Failure[] = [];
    for (const record of [...records, ...removed])
      await Promise.allSettled([this.conclude(record, records.includes(record), open, failures)]);
    const [failure] = failures;
    if (failure === undefined) return;
    const state =
      records.length === 0
        ? `The ${nounOf(failure.record)} is deleted, and the server keeps trying to remove its data`
        : 'The change is saved, and the server keeps trying to clean up after it';
    throw faultFrom(state, failure.error);
  }

  private async conclude(record: JournalRecord, isCommitted: boolean, open: Set<JournalRecord>, failures: Failure[]): Promise<void> {
    try {
      const rename = blockingRename(failures, record);
      if (rename !== undefined) throw unfinished(rename);
      await this.recovery.conclude(record, isCommitted);
      open.delete(record);
      this.journal.close(record);
    } catch (error) {
      failures.push({ record, error });
      throw error;
    }
  }

  private defer(record: JournalRecord): void {
    this.journal.leave(record);
    this.recovery.retryLater(record);
  }
}
