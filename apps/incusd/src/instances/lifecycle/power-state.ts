import { unreachable } from '@incus/base/invariant.js';
import type { StopTarget } from '@incus/drivers/instance/driver.js';
import type { Activity } from '../core/instance-runtime.js';

/**
 * How far the daemon is with a stop that it began.
 *
 * - `idle`: no stop is under way. If the guest ends now, the daemon cleans up in the background.
 * - `stopping`: the request that has the instance's lock ends the guest, and cleans up itself.
 * - `shutting-down`: as `stopping`, and that request waits for a clean shutdown, which an overdue request may cut short.
 */
export type PowerPhase = 'idle' | 'stopping' | 'shutting-down';

/** The power state of one instance. `R` identifies a stop or restart request; the state machine only compares such values. */
export interface PowerState<R> {
  readonly phase: PowerPhase;
  /** Requests that wait for the instance's lock although their grace period has expired. The last one kills. */
  readonly overdue: readonly { readonly request: R; readonly hasKilled: boolean }[];
  /** The request that is killing a hung guest. The end of the guest is recorded as its stop. */
  readonly hungKiller: R | undefined;
  /** The number of background cleanups in progress. Requests wait until it is 0. */
  readonly cleanups: number;
}

export const IDLE: PowerState<never> = { phase: 'idle', overdue: [], hungKiller: undefined, cleanups: 0 };

export const isIdle = ({ phase, overdue, hungKiller, cleanups }: PowerState<unknown>): boolean =>
  phase === 'idle' && overdue.length === 0 && hungKiller === undefined && cleanups === 0;

/** What `InstanceRuntime` knows about the instance at the time of an event. */
export interface RuntimeFacts {
  /** The activity that has the instance's lock. */
  readonly activity: Activity | undefined;
  readonly isFailing: boolean;
}

export type RequestEvent<R> =
  | { readonly kind: 'stop-began' | 'shutdown-requested' | 'shutdown-wait-ended' | 'stop-finished' }
  | { readonly kind: 'grace-expired' | 'wait-ended' | 'kill-finished'; readonly request: R }
  | { readonly kind: 'guest-failing' | 'cleanup-finished' };

export interface GuestEnded {
  readonly kind: 'guest-ended';
  readonly target: StopTarget;
}

export type PowerEvent<R> = RequestEvent<R> | GuestEnded;

/** Kill the guest for an overdue request, then send `kill-finished`. */
export interface Kill<R> {
  readonly kind: 'kill';
  readonly request: R;
  /** The activity that the kill cuts short. */
  readonly interrupted: Activity | undefined;
}

/** Clean up after a guest whose end no request waits for, then send `cleanup-finished`. */
export interface Cleanup<R> {
  readonly kind: 'clean-up';
  readonly target: StopTarget;
  /** Undefined: the guest ended by itself. */
  readonly killedBy: R | undefined;
}

export interface Transition<R> {
  readonly state: PowerState<R>;
  readonly effects: readonly (Kill<R> | Cleanup<R>)[];
}

/** Decides the races between the stops of one instance and its guest. Pure: see decision 30. */
export function transition<R>(state: PowerState<R>, event: PowerEvent<R>, facts: RuntimeFacts): Transition<R> {
  const next = (changes: Partial<PowerState<R>>): Transition<R> => ({ state: { ...state, ...changes }, effects: [] });
  switch (event.kind) {
    case 'stop-began':
    case 'shutdown-wait-ended':
      return next({ phase: 'stopping' });
    case 'shutdown-requested':
      return killIfBlocked({ ...state, phase: 'shutting-down' }, facts);
    case 'stop-finished':
      return next({ phase: 'idle' });
    case 'grace-expired':
      return killIfBlocked({ ...state, overdue: [...state.overdue, { request: event.request, hasKilled: false }] }, facts);
    case 'wait-ended':
      return next({ overdue: state.overdue.filter(({ request }) => request !== event.request) });
    case 'guest-failing':
      return killIfBlocked(state, facts);
    case 'kill-finished':
      return next(state.hungKiller === event.request ? { hungKiller: undefined } : {});
    case 'guest-ended':
      if (state.phase !== 'idle') return next({});
      return {
        state: { ...state, cleanups: state.cleanups + 1 },
        effects: [{ kind: 'clean-up', target: event.target, killedBy: state.hungKiller }],
      };
    case 'cleanup-finished':
      return next({ cleanups: state.cleanups - 1 });
    default:
      return unreachable(event, 'power event');
  }
}

/** An overdue request kills the guest if a clean shutdown, or an activity on a hung guest, keeps it from the lock. */
function killIfBlocked<R>(state: PowerState<R>, { activity, isFailing }: RuntimeFacts): Transition<R> {
  const last = state.overdue.at(-1);
  if (last === undefined) return { state, effects: [] };
  const { request, hasKilled } = last;
  // Several clean restarts may be ahead in the queue, and each is cut short. A hung guest is killed only once.
  const isShuttingDown = state.phase === 'shutting-down';
  if (!isShuttingDown && (hasKilled || !isFailing || activity === undefined)) return { state, effects: [] };
  const overdue = state.overdue.with(-1, { request, hasKilled: true });
  return {
    state: { ...state, overdue, hungKiller: isShuttingDown ? state.hungKiller : request },
    effects: [{ kind: 'kill', request, interrupted: activity }],
  };
}

/**
 * What a cleanup does, once the instance's row has been read. `release` frees the host's resources and leaves the row alone.
 *
 * @param instance.takeAutoRestart Called only for a guest that ended unexpectedly. True if `boot.autorestart` grants another restart.
 */
export function cleanupAction(
  { target, killedBy }: Cleanup<unknown>,
  instance: { readonly isOnThisMember: boolean; readonly takeAutoRestart: () => boolean },
): 'release' | 'record-stop' | 'restart' {
  if (target === 'fenced' || !instance.isOnThisMember) return 'release';
  if (killedBy !== undefined || target === 'poweroff') return 'record-stop';
  return target === 'stop' && !instance.takeAutoRestart() ? 'record-stop' : 'restart';
}
