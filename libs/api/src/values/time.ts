/** RFC 3339 with an optional fraction, as the contract writes every time. */
const TIMESTAMP = /^(\d{4})-(\d{2})-(\d{2})T(\d{2}):(\d{2}):(\d{2})(?:[.,]\d+)?(?:Z|[+-](\d{2}):(\d{2}))$/;

const FIRST_MS = Date.parse('0000-01-01T00:00:00Z');
const LAST_MS = Date.parse('9999-12-31T23:59:59Z');

/** RFC 3339 has years of four digits, and clients in Go fail on a whole list that has any other. NaN is a time beyond JavaScript's. */
export const boundedDate = (ms: number): Date => new Date(Number.isNaN(ms) ? LAST_MS : Math.min(Math.max(ms, FIRST_MS), LAST_MS));

/** Strict, like the contract's parser: a date alone, a space instead of `T` or February 30th are refused. */
export function isTimestamp(value: string): boolean {
  const match = TIMESTAMP.exec(value);
  if (match === null) return false;
  const [year, month, day, hour, minute, second, offsetHour, offsetMinute] = match.slice(1).map((part) => Number(part ?? 0)) as [
    number,
    number,
    number,
    number,
    number,
    number,
    number,
    number,
  ];
  if (month < 1 || month > 12 || day < 1 || day > daysIn(year, month)) return false;
  // With its offset, it could lie beyond those years in UTC.
  const ms = Date.parse(value.replace(/[.,]\d+/, ''));
  if (ms < FIRST_MS || ms > LAST_MS) return false;
  return hour < 24 && minute < 60 && second < 60 && offsetHour < 24 && offsetMinute < 60;
}

/** Zero and the first moments around it both mean "never" on the wire; see wire formats of expiry. */
export const isUnsetTimestamp = (value: string): boolean => value === '' || value.startsWith('0001-01-01T00:00:00');

function daysIn(year: number, month: number): number {
  if (month === 2) return (year % 4 === 0 && year % 100 !== 0) || year % 400 === 0 ? 29 : 28;
  return month === 4 || month === 6 || month === 9 || month === 11 ? 30 : 31;
}
