import type { ReplicatedLog } from '@incus/cluster/ports/replicated-log.js';
import { clock } from '../clock.js';
import { type Pace, untilNext } from '../loop.js';

/** Between the rounds of a server that has no other members, in milliseconds. */
const REST_MS = 20_000;
/** Between the rounds of a cluster that is calm: all members are there, and for some time nothing has changed. */
const CALM_MS = 2_000;
const CALM_AFTER_MS = 10_000;

type Log = Pick<ReplicatedLog, 'status' | 'onStatus'>;

/**
 * Calls `round` again and again, for work that concerns other members. Rounds of one pace come at the same moment, and they slow
 * down on a server without other members, and in a calm cluster: each wakes the CPU.
 *
 * @param store Its log is read each time, because a join replaces it.
 * @returns Ends the rounds.
 */
export function everyRound(store: { readonly log: Log }, everyMs: number, round: () => void): () => void {
  let timer: NodeJS.Timeout | undefined;
  let paceMs = 0;
  let heard: Log | undefined;
  let unlisten = (): void => undefined;
  let changedAt = performance.now();
  const pace = (current: Log): number => {
    if (isAlone(current)) return Math.max(everyMs, REST_MS);
    const isCalm = performance.now() - changedAt > CALM_AFTER_MS && isWhole(current);
    return isCalm ? Math.max(everyMs, CALM_MS) : everyMs;
  };
  const schedule = (): void => {
    const current = store.log;
    if (current !== heard) {
      unlisten();
      heard = current;
      unlisten = current.onStatus(hurry);
    }
    clearTimeout(timer);
    paceMs = pace(current);
    timer = clock.after(untilNext(paceMs), tick);
  };
  // Who was alone may have been joined. Any other change must not put off the round: there may be many of them.
  const hurry = (): void => {
    changedAt = performance.now();
    if (pace(store.log) < paceMs) schedule();
  };
  const tick = (): void => {
    round();
    schedule();
  };
  schedule();
  return () => {
    clearTimeout(timer);
    unlisten();
  };
}

/** {@link everyRound} as the pace of a `Loop`, for work that is asynchronous or can fail. */
export function rounds(store: { readonly log: Log }, everyMs: number): Pace {
  return (tick) => everyRound(store, everyMs, tick);
}

/** The pause between two such rounds, for those that decide each time when the next one is. Ends early when a server gets other members. */
export function pauseForRound(log: Log, everyMs: number, signal: AbortSignal): Promise<void> {
  return new Promise((resolve) => {
    const wasAlone = isAlone(log);
    const end = (): void => {
      clearTimeout(timer);
      unlisten();
      signal.removeEventListener('abort', end);
      resolve();
    };
    const timer = clock.after(untilNext(wasAlone ? Math.max(everyMs, REST_MS) : everyMs), end);
    const unlisten = log.onStatus(() => void (wasAlone && !isAlone(log) && end()));
    signal.addEventListener('abort', end);
    if (signal.aborted) end();
  });
}

const isAlone = (log: Log): boolean => {
  const { role, members } = log.status();
  return role === 'leader' && members.length === 1;
};

const isWhole = (log: Log): boolean => {
  const { leader, members } = log.status();
  return leader !== undefined && members.every(({ reachable, isStalled }) => reachable && isStalled !== true);
};
