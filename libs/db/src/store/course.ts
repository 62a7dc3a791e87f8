import { randomUUID } from 'node:crypto';
import { Fault } from '@incus/base/fault.js';
import { InvariantError } from '@incus/base/invariant.js';
import { IdsExhausted } from './id-allocator.js';
import type { Overtaken } from './row-locks.js';

/** What is kept from one run of a transaction's work to the next. */
export interface Course {
  /** When whoever waits for it called, by the monotonic clock. */
  readonly calledMs: number;
  /** Of the next write-set. */
  id: string;
  overtaken: Overtaken | undefined;
  /** The replica has all that was acknowledged before the call: what the work finds now is an answer to it. */
  isCurrent: boolean;
}

export const newCourse = (calledMs: number): Course => ({ calledMs, id: randomUUID(), overtaken: undefined, isCurrent: false });

/** The same for all runs of a transaction's work, and what other members know it by once it was refused. */
export const nameOf = ({ id, overtaken }: Pick<Course, 'id' | 'overtaken'>): string => overtaken?.first ?? id;

/** What a write-set that is refused makes of its transaction: every member reads the same from the log. */
export const overtakenAgain = (course: Pick<Course, 'id' | 'overtaken'>): Overtaken => ({
  first: nameOf(course),
  times: (course.overtaken?.times ?? 0) + 1,
});

/** Whether another state of the database could have spared a failure: also what SQLite says of a constraint. */
export const mayBeStale = (error: unknown): boolean =>
  !(error instanceof IdsExhausted) && !(error instanceof InvariantError) && !(error instanceof Fault && error.kind === 'unavailable');
