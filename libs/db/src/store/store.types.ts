import type { EntityManager } from 'typeorm';
import type { EventLifecycle } from '@incus/api/server/event.js';
import type { CapturedChange } from './capture.js';
import type { RunResult, SqlValue } from '../sqlite/connection.js';

/** Number of committed transactions so far; the position of a change in the feed. The same on every member. */
export type Revision = number;

/** A lifecycle event on its way to subscribers: what happened, and to which project it belongs (empty: the server). */
export interface AnnouncedEvent {
  readonly project: string;
  readonly lifecycle: EventLifecycle;
  /** Undefined for the daemon's own work. It runs in the transaction that announces the event, and is not stored. @throws Fault, which rolls the transaction back */
  readonly check: ((view: View) => void) | undefined;
}

/** An announced event on its way through the history, so that whoever hears of it later hears the same. */
export interface CommittedEvent extends Omit<AnnouncedEvent, 'check'> {
  /** Milliseconds since 1970 by the clock of the member that made the change. */
  readonly atMs: number;
  /** That member's name. */
  readonly location: string;
}

/** A consistent state of the database. */
export interface View {
  all<R>(sql: string, ...params: SqlValue[]): R[];
  get<R>(sql: string, ...params: SqlValue[]): R | undefined;
  readonly revision: Revision;
}

/**
 * A change in the making. `work` may run more than once, so it must do no I/O and keep nothing from one run to the
 * next. Time, random values and names are arguments: never `now()` or `random()` in SQL, or replicas would differ.
 */
export interface Tx extends View {
  /** TypeORM on the transaction's connection. */
  readonly manager: EntityManager;
  run(sql: string, ...params: SqlValue[]): RunResult;
  /** A fresh integer key for a table. Never reused, not even after a roll-back. */
  nextId(table: string): number;
  /** Announces something in the change feed, if and when the transaction commits. */
  emit(event: AnnouncedEvent): void;
}

/** What one transaction did. */
export interface Commit {
  readonly revision: Revision;
  readonly changes: readonly CapturedChange[];
  readonly events: readonly CommittedEvent[];
}

export interface Watcher {
  (commit: Commit): void;
}

/** A read of this member's replica that asked nobody. */
export interface LocalRead<T> {
  readonly value: T;
  /** Milliseconds since it was last certain that nothing was missing. */
  readonly ageMs: number;
}

/** A rule about the whole database. It runs inside every transaction that has changed one of its tables, after the work. */
export interface CommitCheck {
  readonly tables: readonly string[];
  /** Saves reading the changes while the rule cannot apply. Certification does not repeat its reads. */
  isNeeded?(after: View): boolean;
  /**
   * It may also write rows that follow from the changes.
   * @param before The state without the transaction. Certification does not repeat its reads: it compares `changes` and the reads of
   * `after`, so a check must read from `after` everything that other transactions could have added.
   * @throws Fault, which rolls the transaction back
   */
  run(before: View, after: Tx, changes: readonly CapturedChange[]): void;
}

/** Runs at the end of every transaction that has changed something, on this member only. @throws Fault, which rolls it back */
export type OutcomeCheck = (after: View, changes: readonly CapturedChange[], events: readonly AnnouncedEvent[]) => void;
