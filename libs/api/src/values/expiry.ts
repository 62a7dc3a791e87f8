import { invalid } from '@incus/base/fault.js';
import { boundedDate, isUnsetTimestamp } from './time.js';

/** Fields of an expiry such as `1d 3H`, each at most once: seconds, minutes, hours, days, weeks, months, years. */
const FIELD = /^(\d+)([SMHdwmy])$/;

/** What is wrong with an expiry expression, or undefined. Empty is fine: it means never. */
export function expiryError(expression: string): string | undefined {
  return typeof readExpiry(expression) === 'string' ? INVALID : undefined;
}

/**
 * The moment something created at `from` expires. Months and years are calendar ones, in UTC; January 31st plus a month is March.
 * It is in the year 9999 at the latest.
 *
 * @returns Undefined when the expression is empty: never.
 * @throws Fault `invalid`.
 */
export function expiryAfter(from: Date, expression: string): Date | undefined {
  const fields = readExpiry(expression);
  if (typeof fields === 'string') throw invalid(fields);
  if (fields === undefined) return undefined;
  const amount = (unit: string): number => fields.get(unit) ?? 0;
  return boundedDate(
    Date.UTC(
      from.getUTCFullYear() + amount('y'),
      from.getUTCMonth() + amount('m'),
      from.getUTCDate() + amount('d') + amount('w') * 7,
      from.getUTCHours() + amount('H'),
      from.getUTCMinutes() + amount('M'),
      from.getUTCSeconds() + amount('S'),
      from.getUTCMilliseconds(),
    ),
  );
}

/** The moment that a request or record gives. Absent and zero times both mean never: undefined. */
export const expiryOf = (text: string | null): string | undefined => (text === null || isUnsetTimestamp(text) ? undefined : text);

const INVALID = 'Invalid expiry expression';

/** @returns Amounts by unit, undefined when empty, an error text when wrong. */
function readExpiry(expression: string): ReadonlyMap<string, number> | string | undefined {
  const trimmed = expression.trim();
  if (trimmed === '') return undefined;
  const fields = new Map<string, number>();
  for (const part of trimmed.split(' ')) {
    const [, amount, unit] = FIELD.exec(part) ?? [];
    if (amount === undefined || unit === undefined || (fields.get(unit) ?? 0) > 0) return INVALID;
    fields.set(unit, Number(amount));
  }
  return fields;
}
