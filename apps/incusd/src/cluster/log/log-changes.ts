import { setTimeout as pause } from 'node:timers/promises';
import { Fault } from '@incus/base/fault.js';
import type { LogMembershipChange, ReplicatedLog } from '@incus/cluster/ports/replicated-log.js';

const PAUSE_MS = 50;

/** They pass when whoever was first is done, or the member has read what it missed. */
const PASSING: ReadonlySet<unknown> = new Set(['change-pending', 'not-caught-up', 'not-ready', 'transferring', 'busy']);

/**
 * Changes the log's membership, waiting for other changes: the log takes one at a time. What is so already is done.
 * @throws Fault The last reason, once `signal` is aborted; any other at once.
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
    // Whoever asks at the same time should not meet again.
    await pause(PAUSE_MS * (1 + Math.random()));
  }
}
