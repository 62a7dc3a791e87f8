import { randomUUID } from 'node:crypto';
import { Fault, invalid } from '@incus/base/fault.js';
import type { LogStatus } from '@incus/cluster/ports/replicated-log.js';
import type { Verdict } from './applier.js';
import { takeCaptured } from './capture.js';
import { isDamage, noRoomOr } from '../sqlite/connection.js';
import { type Course, mayBeStale, nameOf, newCourse, overtakenAgain } from './course.js';
import { highestKey, IdAllocator, IdsExhausted, isKeyUsed, reserveBlock } from './id-allocator.js';
import { pause } from './pause.js';
import type { Proposals } from './proposals.js';
import type { Replica } from './replica.js';
import { RowLocks } from './row-locks.js';
import type { AnnouncedEvent, CommittedEvent, OutcomeCheck, Revision, Tx } from './store.types.js';
import type { WriterLock } from './writer-lock.js';
import { txOf, viewOf } from './views.js';
import { encodeCommand, isTooLarge, type Outcome, tooLarge, type WriteSet } from './write-set.js';

/** Keys reserved for a transaction that ran out of those of one table; doubled each time it does so again. */
const KEYS_MIN = 64;
/** Each further block of a table is twice as large, up to this. One instance takes about 20 keys of `instances_config`. */
const KEYS_USUAL_MAX = 2_048;
/** More rows of one table in one transaction are a mistake. */
const KEYS_MAX = 65_536;
/** Every transaction gets its locks, see `RowLocks`; a transaction that is overtaken for so long has met a mistake. */
const OVERTAKEN_MS_MAX = 60_000;
/** More often than contention explains: whatever it is, the CPU is not to be kept busy with it. */
const TIMES_WITHOUT_PAUSE = 10;
const OVERTAKEN_PAUSE_MS = 50;

/** The store that transactions run in. */
export interface ChangedStore {
  /** Of the writing connection. */
  readonly writerLock: WriterLock;
  /** This member's name. */
  readonly location: (() => string) | undefined;
  readonly quota: OutcomeCheck | undefined;
  replica(): Replica;
  revision(): Revision;
  status(): LogStatus;
  /** Resolves once this member has what was acknowledged before. @throws Fault `unavailable` */
  barrier(): Promise<void>;
  /** @throws Fault when nothing can be read or changed any more. */
  checkOpen(): void;
  /** The replica cannot be used any more. @returns What everybody is told from now on. */
  failed(cause: unknown): Fault;
}

interface Attempt<T> {
  readonly result: T;
  /** Undefined: it changed nothing. */
  readonly proposal: { readonly command: Buffer; readonly rows: ReadonlySet<string> } | undefined;
}

/** This member's transactions, from the call to the verdict. */
export class Transactions {
  private readonly rowLocks = new RowLocks();
  private ids = new IdAllocator();
  /** Write-sets between their work and their verdict. */
  private undecided = 0;
  /** What became of them since the start; each time one is overtaken counts. */
  readonly outcomes = { committed: 0, unchanged: 0, overtaken: 0, failed: 0 };

  constructor(
    private readonly proposals: Proposals,
    private readonly store: ChangedStore,
  ) {}

  /** What the log brought, of whichever member. */
  judged(verdict: Verdict): void {
    if (verdict.kind === 'certified' && verdict.overtaken !== undefined) this.rowLocks.through(verdict.overtaken.first);
    if (verdict.kind === 'conflict' && verdict.refused !== undefined) this.rowLocks.refused(verdict.refused.as, verdict.refused.rows);
    if ('id' in verdict) this.proposals.came(verdict.id, verdict.kind === 'repeated' ? 'certified' : verdict.kind);
  }

  /** The database is another one: what was reserved was not in it. */
  forgetIds(): void {
    this.ids = new IdAllocator();
  }

  /**
   * See `Store.transaction`.
   * @param calledMs When whoever waits for it called, by the monotonic clock: without a majority nobody waits for long.
   */
  async run<T>(work: (tx: Tx) => Promise<T>, calledMs = performance.now()): Promise<T> {
    const reserved = new Map<string, number>();
    const course = newCourse(calledMs);
    const untilMs = performance.now() + OVERTAKEN_MS_MAX;
    try {
      while (performance.now() < untilMs) {
        try {
          const done = await this.attempt(work, course);
          if (done === undefined) {
            if ((course.overtaken?.times ?? 0) > TIMES_WITHOUT_PAUSE) await pause(OVERTAKEN_PAUSE_MS);
            continue;
          }
          this.outcomes[done.proposal === undefined ? 'unchanged' : 'committed']++;
          return done.result;
        } catch (error) {
          if (!(error instanceof IdsExhausted)) throw error;
          // The reservation is a transaction of its own, and must not wait for this one's locks.
          this.rowLocks.leave(nameOf(course));
          await this.reserve(error.table, reserved, calledMs);
        }
      }
      throw new Fault('unavailable', 'The change was overtaken by others too often, try again');
    } catch (error) {
      this.outcomes.failed++;
      throw error;
    } finally {
      this.rowLocks.leave(nameOf(course));
    }
  }

  /** @returns Undefined: the work has to run again. */
  private async attempt<T>(work: (tx: Tx) => Promise<T>, course: Course): Promise<Attempt<T> | undefined> {
    const base = this.store.revision();
    let attempt: Attempt<T>;
    try {
      attempt = await this.store.writerLock.run(false, () => this.runOnce(work, course));
    } catch (error) {
      // A refusal that rests on what this replica did not have yet would be a wrong one.
      if (mayBeStale(error) && (await this.isBehind(base, course))) return undefined;
      throw error;
    }
    const { proposal } = attempt;
    if (proposal === undefined) return (await this.isBehind(base, course)) ? undefined : attempt;
    const granted = this.rowLocks.admit(nameOf(course), proposal.rows);
    if (granted === undefined) return (await this.isCertified(proposal.command, course)) ? attempt : undefined;
    this.undecided--;
    try {
      await this.proposals.awaitLock(granted, course.calledMs);
    } catch (error) {
      this.rowLocks.withdraw(nameOf(course));
      throw error;
    }
    return undefined;
  }

  private async isCertified(command: Buffer, course: Course): Promise<boolean> {
    try {
      if ((await this.proposals.carry(course.id, command, course.calledMs)) === 'certified') return true;
    } finally {
      this.undecided--;
    }
    this.outcomes.overtaken++;
    course.overtaken = overtakenAgain(course);
    // A write-set is judged once, and the next one is another. What was before this one in the log is here.
    course.id = randomUUID();
    course.isCurrent = true;
    this.rowLocks.end(nameOf(course));
    return false;
  }

  /** Whether there was more to see than what this replica had at `base`. */
  private async isBehind(base: Revision, course: Course): Promise<boolean> {
    if (course.isCurrent) return false;
    await this.store.barrier();
    course.isCurrent = true;
    return this.store.revision() !== base;
  }

  /** Runs the work on the replica and takes what it did. It counts when the log says so, and is taken back unless that comes next. */
  private async runOnce<T>(work: (tx: Tx) => Promise<T>, { id, overtaken }: Course): Promise<Attempt<T>> {
    const { store } = this;
    store.checkOpen();
    const replica = store.replica();
    const base = store.revision();
    const { writer, tracer, applier } = replica;
    const events: (AnnouncedEvent & CommittedEvent)[] = [];
    const over = { isOver: false };
    const isOver = (): boolean => over.isOver;
    let exhausted: IdsExhausted | undefined;
    const taken = new Map<string, number>();
    const highest = new Map<string, number>();
    const nextId = (table: string): number => {
      try {
        // Not on the writing connection: what the work did not ask for need not be asked again by the other members.
        const top = highest.get(table) ?? highestKey(replica.reader, table);
        highest.set(table, top);
        const key = this.ids.take(table, (one) => one <= top && isKeyUsed(replica.reader, table, one));
        if (!taken.has(table)) taken.set(table, key);
        return key;
      } catch (error) {
        if (error instanceof IdsExhausted) exhausted = error;
        throw error;
      }
    };
    // Nobody can come between: then what it saw need not be written down.
    const isExact = this.undecided === 0 && store.status().members.length === 1;
    applier.takeBack();
    writer.run('BEGIN IMMEDIATE');
    try {
      tracer.begin(!isExact);
      const result = await work(txOf(replica, base, { events, location: store.location, nextId, isOver }));
      if (!writer.raw.inTransaction) throw new Fault('internal', 'SQLite rolled back the transaction');
      const { statements, unrepeatable, isInRows } = tracer.end();
      const trace = isExact ? undefined : statements;
      const outcome: Outcome = { changes: takeCaptured(writer), events: events.map(({ check: _check, ...stored }) => stored) };
      if (outcome.changes.length === 0 && events.length === 0) return { result, proposal: undefined };
      if (unrepeatable !== undefined) throw invalid(`A change cannot depend on ${unrepeatable}`);
      store.quota?.(viewOf(writer, base), outcome.changes, events);
      const writeSet = { kind: 'write-set', id, base, trace, overtaken, outcome } as const;
      const whole = encodeCommand(writeSet);
      const isWhole = !isTooLarge(whole);
      const command = isWhole ? whole : smallerCommand(writeSet, applier.smallerFormsOf(outcome));
      const rows = applier.rowsOf(outcome.changes);
      if (isInRows && isWhole) applier.keep({ command, writeSet });
      this.undecided++;
      return { result, proposal: { command, rows } };
    } catch (error) {
      if (exhausted !== undefined) for (const [table, first] of taken) this.ids.giveBack(table, first);
      // Not what was thrown counts: `work` may have wrapped it in words of its own.
      throw exhausted ?? (isDamage(error) ? store.failed(error) : noRoomOr(error));
    } finally {
      over.isOver = true;
      tracer.end();
      if (writer.raw.inTransaction && !tracer.isHeld) writer.run('ROLLBACK');
    }
  }

  private async reserve(table: string, reserved: Map<string, number>, calledMs: number): Promise<void> {
    const usual = Math.min(Math.max(KEYS_MIN, 2 * this.ids.blockSize(table)), KEYS_USUAL_MAX);
    const count = Math.max(usual, 2 * (reserved.get(table) ?? 0));
    if (count > KEYS_MAX) throw invalid(`The change is too large: at most ${KEYS_MAX} rows of a table can be written at once`, { table });
    reserved.set(table, count);
    const start = await this.run(async (tx) => reserveBlock(tx, table, count), calledMs);
    this.ids.grant(table, start, count);
  }
}

/** @throws Fault `invalid` when no form fits in the log. */
function smallerCommand(writeSet: WriteSet, outcomes: Iterable<Outcome>): Buffer {
  for (const outcome of outcomes) {
    const command = encodeCommand({ ...writeSet, trace: undefined, outcome });
    if (!isTooLarge(command)) return command;
  }
  throw tooLarge();
}
