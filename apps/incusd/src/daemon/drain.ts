import { until } from '../core/deadline.js';
import type { Traffic } from '../core/http/traffic.js';
import type { Lifecycle } from '../core/lifecycle.js';
import type { MemberPhase } from '../core/member/presence.js';

const LOOK_MS = 5;
/** Work that has run for longer is waited for without holding up any client. */
const SHORT_WORK_MS = 500;
/** Clients and members are held up for this long in one attempt, and then served for as long before the next one. */
const ATTEMPT_MS = 1_000;
/** When the patience has run out, so many more attempts are made for the sake of work that is younger than `GIVEN_UP_MS`. */
const LAST_ATTEMPTS = 3;
const GIVEN_UP_MS = 2_000;
/** For the requests that were here when the listeners stopped accepting. */
const LAST_ANSWERS_MS = 2_000;

export interface Drained {
  readonly traffic: Traffic;
  readonly lifecycle: Pick<Lifecycle, 'isPatient' | 'phase'>;
  /** How long sessions, operations and long requests are waited for. */
  readonly patienceMs: number;
  readonly announce: (phase: MemberPhase) => void;
  /** Resolves when the other members have heard that this one restarts, and hold their requests. */
  readonly tellMembers: () => Promise<void>;
  readonly stopAccepting: () => void;
}

/**
 * Ends the service of a daemon that restarts, at a moment when no client is in the middle of a command. An exec needs several
 * connections to the same process, so the listeners cannot simply stop accepting. Decision 31 has the reasons.
 * @returns `interrupted` if the patience ran out; `abandoned` if the host shuts down instead, which needs the listeners.
 */
export async function drain(daemon: Drained): Promise<'at-rest' | 'interrupted' | 'abandoned'> {
  const { traffic, lifecycle } = daemon;
  const deadlineMs = performance.now() + daemon.patienceMs;
  const isOver = (): boolean => !lifecycle.isPatient || performance.now() > deadlineMs;
  traffic.endKeepAlive();
  let isAtRest = false;
  do {
    await until(() => traffic.longestWorkMs < SHORT_WORK_MS || isOver(), Number.POSITIVE_INFINITY, 10 * LOOK_MS);
    if (traffic.longestWorkMs >= SHORT_WORK_MS) break;
    isAtRest = await attempt(daemon);
    if (!isAtRest) await until(isOver, ATTEMPT_MS, LOOK_MS);
  } while (!isAtRest && !isOver());
  const isInterrupted = !isAtRest;
  if (isInterrupted && daemon.patienceMs > 0) isAtRest = await attemptBesideLongWork(daemon);
  if (lifecycle.phase !== 'draining') {
    traffic.resume();
    return 'abandoned';
  }
  if (!isAtRest) {
    daemon.announce('restarting');
    await daemon.tellMembers();
  }
  daemon.stopAccepting();
  traffic.cut();
  const isAnswered = await until(() => traffic.isAnswered, LAST_ANSWERS_MS, LOOK_MS);
  return !isInterrupted && isAnswered ? 'at-rest' : 'interrupted';
}

/** Long work, such as the transfer of a replica, is about to be ended. The short commands of other clients need not fail with it. */
async function attemptBesideLongWork(daemon: Drained): Promise<boolean> {
  for (let count = 0; count < LAST_ATTEMPTS && daemon.lifecycle.isPatient; count++) {
    daemon.traffic.disregardOlderThan(GIVEN_UP_MS);
    if (await attempt(daemon)) return true;
  }
  return false;
}

/** @returns True in the same turn of the event loop in which the traffic was seen at rest. */
async function attempt({ traffic, announce, tellMembers }: Drained): Promise<boolean> {
  announce('restarting');
  traffic.hold();
  if (await until(() => traffic.isAtRest, ATTEMPT_MS, LOOK_MS)) {
    await tellMembers();
    if (await until(() => traffic.isAtRest, ATTEMPT_MS, LOOK_MS)) return true;
  }
  announce('draining');
  traffic.resume();
  return false;
}
