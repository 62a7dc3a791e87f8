import { Fault } from '@incus/base/fault.js';
import { requireFormat } from '@incus/base/stored-formats.js';
import { type CapturedChange, createCapture, forgetCaptured, takeCaptured } from './capture.js';
import { type Connection, isAboutState } from '../sqlite/connection.js';
import { overtakenAgain } from './course.js';
import { judgedBefore, refuse, remember } from './history.js';
import { smallerOutcomes } from './large-deletions.js';
import { schemaVersion, takeStep } from '../migrations/migrate.js';
import type { Overtaken } from './row-locks.js';
import { STORE_RULES, type StoreRules } from './rules.js';
import type { Commit, Revision } from './store.types.js';
import { Tables } from './table-facts.js';
import type { Tracer } from './trace.js';
import { decodeCommand, formatOfCommand, type Outcome, type SchemaStep, type WriteSet } from './write-set.js';

export type Verdict =
  /** Applied now. */
  | { readonly kind: 'certified'; readonly id: string; readonly overtaken: Overtaken | undefined; readonly commit: Commit }
  /** What it saw is no longer so; nothing was changed. `refused` for the first time, its transaction runs again. */
  | {
      readonly kind: 'conflict';
      readonly id: string;
      readonly refused: { readonly as: Overtaken; readonly rows: ReadonlySet<string> } | undefined;
    }
  /** Applied before: it was proposed more than once. */
  | { readonly kind: 'repeated'; readonly id: string }
  /** So old that nobody can tell whether it was judged before. Nothing was changed. */
  | { readonly kind: 'forgotten'; readonly id: string }
  | { readonly kind: 'schema'; readonly commit: Commit }
  /** Somebody else took this step first. */
  | { readonly kind: 'schema-known' };

/** What a certified transaction cannot do again. Thrown to leave, never seen outside. */
class Mismatch extends Error {}

/** What a transaction did, in the SQLite transaction it ran in. */
export interface Run {
  readonly command: Uint8Array;
  /** What `command` says. */
  readonly writeSet: WriteSet;
}

/**
 * Applies log entries to the replica. The verdict on each is a pure function of the replica and the entry, so that all
 * members come to the same one without talking:
 *
 * 1. A write-set whose base is the current revision ran on this very state: its rows are written as they are.
 * 2. Otherwise it is certified by asking again everything it asked, in order, its writes included. If every answer and
 *    every changed row is the same, it would have done the same had it run now, and that is serializability.
 * 3. A write-set is judged once: one that was refused stays refused when it comes by again, because its transaction has
 *    run again since.
 * 4. One that is older than the history remembers changes nothing: whether it was judged before could not be told.
 */
export class Applier {
  private tables: Tables;
  /** Still open. */
  private ahead: Run | undefined;

  constructor(
    private readonly connection: Connection,
    private readonly tracer: Tracer,
    private readonly rules: StoreRules = STORE_RULES,
  ) {
    this.tables = new Tables(connection);
  }

  /** All of them in one SQLite transaction. @throws What makes the replica unusable; then nothing of the batch is applied. */
  apply(commands: readonly Uint8Array[], recordedIndex: number, from: Revision): Verdict[] {
    const { connection } = this;
    const ahead = this.takeAhead(commands[0], from);
    if (ahead === undefined) connection.run('BEGIN IMMEDIATE');
    try {
      let revision = from;
      const verdicts = commands.map((command, at) => {
        const verdict =
          at === 0 && ahead !== undefined ? this.certified(ahead, revision, ahead.outcome.changes) : this.one(command, revision);
        if ('commit' in verdict) revision = verdict.commit.revision;
        return verdict;
      });
      connection.run('UPDATE replica SET revision = ?, log_index = ?', revision, recordedIndex);
      connection.run('COMMIT');
      return verdicts;
    } catch (error) {
      if (connection.raw.inTransaction) connection.run('ROLLBACK');
      // Steps of the schema were taken back with the rest.
      this.readSchema();
      throw error;
    }
  }

  /**
   * Leaves a transaction's own work where it is: when its command is the next that comes by, it ran on this very state, and has only
   * to be committed. Whatever else happens first takes it back.
   */
  keep(run: Run): void {
    this.ahead = run;
    this.tracer.isHeld = true;
  }

  /** To be called before anything else is done on the writing connection. */
  takeBack(): void {
    if (this.ahead === undefined) return;
    this.release();
    this.connection.run('ROLLBACK');
  }

  private release(): void {
    this.ahead = undefined;
    this.tracer.isHeld = false;
  }

  /** @returns Undefined: nothing was done for it yet, and no SQLite transaction is open. */
  private takeAhead(command: Uint8Array | undefined, from: Revision): WriteSet | undefined {
    const { ahead, rules } = this;
    const isNext = command !== undefined && ahead !== undefined && Buffer.compare(ahead.command, command) === 0;
    if (!isNext || !rules.ranHere(ahead.writeSet.base, from)) {
      this.takeBack();
      return undefined;
    }
    this.release();
    return ahead.writeSet;
  }

  /** After the schema changed: triggers and facts are made from it. */
  readSchema(): void {
    createCapture(this.connection);
    this.tables = new Tables(this.connection);
  }

  /** See `Tables.rowsOf`. */
  rowsOf(changes: readonly CapturedChange[]): ReadonlySet<string> {
    return this.tables.rowsOf(changes);
  }

  /** See {@link smallerOutcomes}. */
  smallerFormsOf(outcome: Outcome): Iterable<Outcome> {
    return smallerOutcomes(outcome, this.tables);
  }

  private one(bytes: Uint8Array, revision: Revision): Verdict {
    const command = decodeCommand(bytes);
    // Skipping the entry would make this replica differ from those of newer members.
    if (command === undefined) {
      requireFormat('log-entry', formatOfCommand(bytes), 'An entry of the cluster log');
      throw new Fault('precondition', 'The cluster log holds an entry that this version cannot decode: start a newer version');
    }
    return command.kind === 'schema' ? this.step(command, revision) : this.certify(command, revision);
  }

  /** All steps up to this version at once: everything derived from the schema is costly to rebuild. */
  private step({ version, nowMs }: SchemaStep, revision: Revision): Verdict {
    const { connection } = this;
    const before = schemaVersion(connection);
    if (version <= before) return { kind: 'schema-known' };
    const steps = this.rules.migrations.filter((step) => step.version > before && step.version <= version);
    if (steps.length !== version - before)
      throw new Fault(
        'precondition',
        `The cluster moved to schema version ${version}, which this version does not know: start a newer one`,
      );
    for (const step of steps) takeStep(connection, step, nowMs, before);
    this.readSchema();
    // Every member writes the rows of a step itself. They must not become part of the next transaction.
    forgetCaptured(connection);
    // A revision of its own, so that no transaction that ran before it counts as having run on this state.
    const commit: Commit = { revision: revision + 1, changes: [], events: [] };
    remember(connection, commit.revision, `schema-${version}`, commit, this.rules);
    return { kind: 'schema', commit };
  }

  private certify(writeSet: WriteSet, revision: Revision): Verdict {
    const { connection, rules } = this;
    const { id, base, trace, outcome } = writeSet;
    const before = judgedBefore(connection, id);
    if (before !== undefined) return before === 'certified' ? { kind: 'repeated', id } : { kind: 'conflict', id, refused: undefined };
    if (!rules.isRemembered(base, revision, rules.historyRevisions)) return { kind: 'forgotten', id };
    const ranHere = rules.ranHere(base, revision);
    // It never comes to its base again, so there is nothing to remember.
    if (!ranHere && trace === undefined) return this.refused(writeSet);
    connection.run('SAVEPOINT certification');
    try {
      const changes = ranHere ? this.write(outcome.changes) : this.repeat(writeSet);
      const verdict = this.certified(writeSet, revision, changes);
      connection.run('RELEASE certification');
      return verdict;
    } catch (error) {
      if (!(error instanceof Mismatch || error instanceof TypeError || error instanceof RangeError || isAboutState(error))) throw error;
      connection.run('ROLLBACK TO certification');
      connection.run('RELEASE certification');
      refuse(connection, revision, id, rules);
      return this.refused(writeSet);
    }
  }

  private certified({ id, overtaken, outcome }: WriteSet, revision: Revision, changes: readonly CapturedChange[]): Verdict {
    const commit: Commit = { revision: revision + 1, changes, events: outcome.events };
    remember(this.connection, commit.revision, id, commit, this.rules);
    return { kind: 'certified', id, overtaken, commit };
  }

  private refused(writeSet: WriteSet): Verdict {
    const { id, outcome } = writeSet;
    return { kind: 'conflict', id, refused: { as: overtakenAgain(writeSet), rows: this.rowsOf(outcome.changes) } };
  }

  /**
   * Row by row in the order of the capture. Rows that went by a cascade come before the row that took them, so nothing cascades here,
   * except in a large deletion that left them out.
   */
  private write(changes: readonly CapturedChange[]): readonly CapturedChange[] {
    const { connection, tables } = this;
    for (const { table, before, after } of changes) {
      const statement =
        before === undefined
          ? tables.insertion(table, after ?? {})
          : after === undefined
            ? tables.deletion(table, before)
            : tables.update(table, before, after);
      if (statement === undefined || connection.run(statement.sql, ...statement.params).changes !== 1) throw new Mismatch();
    }
    forgetCaptured(connection);
    return changes;
  }

  private repeat({ trace = [], outcome }: WriteSet): readonly CapturedChange[] {
    const { connection, tracer } = this;
    for (const statement of trace) {
      if (
        !this.rules.isSameAnswer(
          tracer.answerOf(statement, (sql) => connection.prepare(sql)),
          statement.answer,
        )
      )
        throw new Mismatch();
    }
    const changes = takeCaptured(connection);
    if (!this.rules.areSameChanges(this.comparable(changes), this.comparable(outcome.changes))) throw new Mismatch();
    return changes;
  }

  private comparable(changes: readonly CapturedChange[]): string[] {
    return changes.map(({ table, before, after }) =>
      JSON.stringify([table, this.tables.comparable(table, before), this.tables.comparable(table, after)]),
    );
  }
}
