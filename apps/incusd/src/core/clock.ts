import { setTimeout as delay } from 'node:timers/promises';
import type { AbortSignalLike } from '@incus/base/clock.js';
import { port } from './port.js';

/** For a class whose tests pass a clock of their own. It is bound to {@link clock}. */
export const ClockOf = port('Clock');

/** The daemon's source of time and timers. Background work belongs in a `Loop` or in `Retries` instead (decision 60). */
export const clock = {
  nowMs: (): number => Date.now(),
  now: (): Date => new Date(clock.nowMs()),
  /** The time as rows and events store it: RFC 3339 in UTC, with milliseconds. */
  timestamp: (): string => clock.now().toISOString(),
  sleep: (ms: number, signal?: AbortSignalLike): Promise<void> => delay(ms, undefined, { signal: signal as AbortSignal | undefined }),
  /** For a time limit or an expiry. It does not keep the process alive. */
  after: (ms: number, action: () => void): NodeJS.Timeout => setTimeout(action, ms).unref(),
  /** For a synchronous action that cannot fail, such as a heartbeat. It does not keep the process alive. */
  every: (ms: number, action: () => void): NodeJS.Timeout => setInterval(action, ms).unref(),
};
