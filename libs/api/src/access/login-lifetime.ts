import { expiryAfter, expiryError } from '../values/expiry.js';

const LIFETIME_MAX_MS = 366 * 86_400_000;

/** The milliseconds of an expression such as `12H`. @throws Fault `invalid` */
export const loginLifetimeMs = (expression: string, from: Date): number =>
  (expiryAfter(from, expression) ?? from).getTime() - from.getTime();

/** What is wrong with the lifetime of a login, or undefined. */
export function loginLifetimeError(expression: string): string | undefined {
  const lifetimeMs = expiryError(expression) === undefined ? loginLifetimeMs(expression, new Date(0)) : 0;
  return lifetimeMs > 0 && lifetimeMs <= LIFETIME_MAX_MS ? undefined : 'A login lasts from one second to one year, such as 30M, 12H or 7d';
}
