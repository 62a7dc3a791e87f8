import type { Fault } from '@incus/base/fault.js';
import type { LockWait } from '@incus/base/locks.js';
import { lanes } from '@incus/drivers/host/lanes/lanes.js';
import { clock } from '../clock.js';
import { type Disk, refusalOf } from '../stalls.js';

/** Most changes are shorter than this. A stop, a move or a backup may take minutes or hours. */
export const LOCK_TIMEOUT_MS = 5_000;
const STALL_CHECK_MS = 1_000;

export interface LockDeadline {
  /** Undefined: no limit. */
  readonly timeoutMs?: number | undefined;
  readonly signal?: AbortSignal | undefined;
  /** Those of the locked object. The wait ends when one is past its deadline, because the holder may then wait for ever. */
  readonly disks?: (() => readonly Disk[]) | undefined;
}

/** @param refusal Called when the time is up. Undefined extends the wait. */
export function lockWait({ timeoutMs, signal, disks }: LockDeadline, refusal: () => Fault | undefined): LockWait {
  const wait: LockWait = (giveUp) => {
    const expire = (): void => {
      const fault = refusal();
      if (fault === undefined) timer?.refresh();
      else giveUp(fault);
    };
    const timer = timeoutMs === undefined ? undefined : clock.after(timeoutMs, expire);
    const checkDisks = (): void => {
      const stall = disks && lanes.silent.length > 0 ? refusalOf(disks()) : undefined;
      if (stall !== undefined) giveUp(stall);
    };
    const checks = disks && clock.every(STALL_CHECK_MS, checkDisks);
    queueMicrotask(checkDisks);
    const cancel = (): void => giveUp(signal?.reason);
    if (signal?.aborted === true) queueMicrotask(cancel);
    signal?.addEventListener('abort', cancel);
    return () => {
      clearTimeout(timer);
      clearInterval(checks);
      signal?.removeEventListener('abort', cancel);
    };
  };
  return Object.assign(wait, { timeoutMs });
}

export const hasDeadline = (wait: LockWait | undefined): boolean =>
  wait !== undefined && 'timeoutMs' in wait && wait.timeoutMs !== undefined;
