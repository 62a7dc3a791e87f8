import { messageOf } from '@incus/base/fault.js';
import type { Discrepancy } from '@incus/api/server/verification.js';

/** A way in which this member differs from the database. */
export type Difference = Omit<Discrepancy, 'member'>;

export type Subject = Pick<Difference, 'area' | 'object'>;

/** For a difference that only the operator can settle. */
export const found = (subject: Subject, message: string, advice: string): Difference => ({ ...subject, message, status: 'found', advice });

export const failed = (subject: Subject, message: string, error: unknown): Difference => ({
  ...{ ...subject, message },
  status: 'failed',
  advice: messageOf(error),
});

export const uncompared = (subject: Subject, error: unknown): Difference =>
  found(subject, `Could not be compared: ${messageOf(error)}`, 'Fix the cause, and verify again');

/** @param repair Undefined: the difference is only reported. */
export async function repairable(subject: Subject, message: string, repair: (() => Promise<unknown>) | undefined): Promise<Difference> {
  if (repair === undefined) return found(subject, message, 'Run: incus admin verify --repair');
  try {
    await repair();
    return { ...subject, message, status: 'repaired', advice: '' };
  } catch (error) {
    return failed(subject, message, error);
  }
}
