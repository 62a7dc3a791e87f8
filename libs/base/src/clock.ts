/** Time enters through here, so that tests own it. */
export interface Clock {
  /** Milliseconds since 1970, as Date.now(). */
  nowMs(): number;
  /** Resolves after `ms` milliseconds, or rejects with the signal's reason when it aborts first. */
  sleep(ms: number, signal?: AbortSignalLike): Promise<void>;
}

declare const CONFIRMED: unique symbol;

/**
 * A time that has certainly passed, in milliseconds since 1970. Code that deletes by age takes this type, and only the daemon's
 * `TrustedClock` makes it (decision 64).
 */
export type ConfirmedMs = number & { readonly [CONFIRMED]: true };

/** Clocks that differ by less than this agree. */
export const CLOCK_TOLERANCE_MS = 300_000;

/** Such a timestamp was written by a wrong clock, and says nothing about the age of its record. */
export const isFromFuture = (ms: number, nowMs: number): boolean => ms > nowMs + CLOCK_TOLERANCE_MS;

/** @returns Undefined for a timestamp that is missing, malformed or from the future. */
export function pastMs(timestamp: string | null | undefined, nowMs: number): number | undefined {
  const ms = Date.parse(timestamp ?? '');
  return Number.isNaN(ms) || isFromFuture(ms, nowMs) ? undefined : ms;
}

/** The part of AbortSignal that libraries without the DOM or Node types need. */
export interface AbortSignalLike {
  readonly aborted: boolean;
  readonly reason: unknown;
  addEventListener(type: 'abort', listener: () => void, options?: { once?: boolean }): void;
  removeEventListener(type: 'abort', listener: () => void): void;
}

/** Source of randomness, injected wherever a run must be repeatable. */
export interface Prng {
  /** Uniform in [0, 1). */
  next(): number;
}
