import { Fault } from '@incus/base/fault.js';
import type { LogMembershipChange, ReplicatedLog } from '@incus/cluster/ports/replicated-log.js';
import { retrying } from '../../core/retries.js';
import { heirsOf, type MemberFacts } from './voter-choice.js';

const PAUSE_MS = 50;

/** These errors end when the earlier change completes, or when this member has caught up. */
const PASSING: ReadonlySet<unknown> = new Set(['change-pending', 'not-caught-up', 'not-ready', 'transferring', 'busy']);

const reasonOf = (error: unknown): unknown => (error instanceof Fault ? error.detail['reason'] : undefined);

/**
 * Changes the log's membership. The log takes one change at a time, so this waits for others. A change that is in effect succeeds.
 * @throws Fault The last transient error once `signal` aborts; any other error at once.
 */
export async function changeLog(log: Pick<ReplicatedLog, 'change'>, change: LogMembershipChange, signal: AbortSignal): Promise<void> {
  // Jitter keeps concurrent callers from colliding again.
  const pauseAfter = (error: unknown) => (PASSING.has(reasonOf(error)) && !signal.aborted ? PAUSE_MS * (1 + Math.random()) : undefined);
  try {
    await retrying(() => log.change(change), pauseAfter);
  } catch (error) {
    if (reasonOf(error) !== 'already-so' && !(reasonOf(error) === 'no-such-member' && change.kind === 'remove')) throw error;
  }
}

/** Removes a member. A voter is replaced first, since the last voter cannot leave. @throws Fault as {@link changeLog} */
export async function removeFromLog(
  log: Pick<ReplicatedLog, 'change' | 'status'>,
  id: string,
  facts: MemberFacts,
  signal: AbortSignal,
): Promise<void> {
  const attempt = async (): Promise<void> => {
    const status = log.status();
    const isVoter = status.members.some((member) => member.id === id && member.kind === 'voter');
    const heir = isVoter ? heirsOf(status, facts, id)[0] : undefined;
    if (heir !== undefined) await changeLog(log, { kind: 'promote', member: heir.id }, signal);
    await changeLog(log, { kind: 'remove', member: id }, signal);
  };
  // The leader of two members keeps one voter, so it may demote the heir between the two changes.
  await retrying(attempt, (error) => (reasonOf(error) === 'last-voter' && !signal.aborted ? PAUSE_MS : undefined));
}
