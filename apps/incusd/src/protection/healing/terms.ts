import type { ServerConfigValues } from '@incus/api/server/server-config.js';

/** Clocks of two machines run at rates that differ by less. */
const CLOCK_ERROR = 0.1;
/** The fence looks every 50 ms, and a process that it freezes or kills runs no further code. */
const ENDING_MS = 2_000;

/** After so long a silence a member is healed, in milliseconds; never before it is told to be offline. Undefined: never. */
export function healingThresholdMs(values: Pick<ServerConfigValues, 'text'>): number | undefined {
  const seconds = Number(values.text('cluster.healing_threshold'));
  return seconds > 0 ? Math.max(seconds, Number(values.text('cluster.offline_threshold'))) * 1000 : undefined;
}

/** How long a member goes on with instances that others may start, without hearing from the cluster. */
export const leaseMsOf = (thresholdMs: number): number => Math.floor(thresholdMs * 0.7);

/** Six renewals in a lease, so that one or two that fail do not end it. */
export const renewalMsOf = (leaseMs: number): number => Math.min(Math.floor(leaseMs / 6), 5_000);
export const DEPUTY_ROUND_MS = 1_000;

/** What a member promises for its guests and floating addresses when it announces an absence. */
export const ABSENCE_MS = 15 * 60_000;

/** A member that is silent for so long is fenced: nothing is lost when it comes back. */
export const suspicionMsOf = (thresholdMs: number): number => thresholdMs * 0.15;

/** By then after it was fenced, by anybody's clock, a member runs none of them any more. */
export const fencedByMs = (leaseMs: number): number => leaseMs * (1 + CLOCK_ERROR) + ENDING_MS;
