import { expiryAfter, expiryError } from '@incus/api/values/expiry.js';
import { lastScheduledMs } from '../../../storage/snapshots/snapshot-schedule.js';

/** Scheduled snapshots are taken one after the other, so one may be this late. */
const GRACE_MS = 15 * 60_000;

/** The search takes time for each character, and any user can set a schedule. */
const SCHEDULE_LENGTH_MAX = 500;

/** Times are in milliseconds since 1970. */
export interface Scheduled {
  readonly id: number;
  /** `snapshots.schedule`. */
  readonly schedule: string;
  /** `snapshots.expiry`. */
  readonly expiry: string;
  /** No snapshot was due before this: the owner did not exist, or was stopped. */
  readonly sinceMs: number;
  readonly newestMs: number | undefined;
}

/** @returns When the missing snapshot was due. Undefined if it exists, or would have expired by now. */
export function overdueSince({ id, schedule, expiry, sinceMs, newestMs = 0 }: Scheduled, nowMs: number): number | undefined {
  if (schedule.length > SCHEDULE_LENGTH_MAX) return undefined;
  const dueMs = lastScheduledMs(schedule, id, { afterMs: Math.max(sinceMs, newestMs), untilMs: nowMs - GRACE_MS });
  if (dueMs === undefined || expiryError(expiry) !== undefined) return dueMs;
  const expiresAt = expiryAfter(new Date(dueMs), expiry);
  return expiresAt !== undefined && expiresAt.getTime() <= nowMs ? undefined : dueMs;
}
