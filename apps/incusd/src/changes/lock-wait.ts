import type { Fault } from '@incus/base/fault.js';
import type { LockWait } from '@incus/base/locks.js';
import { clock } from '../clock.js';

/** Most changes are shorter than this. A stop, a move or a backup may take minutes or hours. */
export const LOCK_TIMEOUT_MS = 5_000;

export interface LockDeadline {
  /** Undefined: no limit. */
  readonly timeoutMs?: number | undefined;
  readonly signal?: AbortSignal | undefined;
}

/** @param refusal Called when the time is up. Undefined extends the wait. */
export function lockWait({ timeoutMs, signal }: LockDeadline, refusal: () => Fault | undefined): LockWait {
  const wait: LockWait = (giveUp) => {
    const expire = (): void => {
      const fault = refusal();
      if (fault === undefined) timer?.refresh();
      else giveUp(fault);
    };
    const timer = timeoutMs === undefined ? undefined : clock.after(timeoutMs, expire);
    const cancel = (): void => giveUp(signal?.reason);
    if (signal?.aborted === true) queueMicrotask(cancel);
    signal?.addEventListener('abort', cancel);
    return () => {
      clearTimeout(timer);
      signal?.removeEventListener('abort', cancel);
    };
  };
  return Object.assign(wait, { timeoutMs });
}

export const hasDeadline = (wait: LockWait | undefined): boolean =>
  wait !== undefined && 'timeoutMs' in wait && wait.timeoutMs !== undefined;
