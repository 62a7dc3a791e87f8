import { setTimeout as pause } from 'node:timers/promises';
import { Fault } from '@incus/base/fault.js';
import type { LogMembershipChange, ReplicatedLog } from '@incus/cluster/ports/replicated-log.js';

const PAUSE_MS = 50;

/** These errors end when the earlier change completes, or when this member has caught up. */
const PASSING: ReadonlySet<unknown> = new Set(['change-pending', 'not-caught-up', 'not-ready', 'transferring', 'busy']);

/**
 * Changes the log's membership. The log takes one change at a time, so this waits for others. A change that is in effect succeeds.
 * @throws Fault The last transient error once `signal` aborts; any other error at once.
 */
export async function changeLog(log: Pick<ReplicatedLog, 'change'>, change: LogMembershipChange, signal: AbortSignal): Promise<void> {
  for (;;) {
    try {
      return await log.change(change);
    } catch (error) {
      const reason = error instanceof Fault ? error.detail['reason'] : undefined;
      if (reason === 'already-so' || (reason === 'no-such-member' && change.kind === 'remove')) return;
      if (!PASSING.has(reason) || signal.aborted) throw error;
    }
    // Jitter keeps concurrent callers from colliding again.
    await pause(PAUSE_MS * (1 + Math.random()));
  }
}
