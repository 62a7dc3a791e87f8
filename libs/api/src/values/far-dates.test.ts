import { expect, test } from '@jest/globals';
import { expiryAfter } from './expiry.js';
import { boundedDate, isTimestamp } from './time.js';

test.each(['9999y', '99999999999999999999S', '999999999w'])('the expiry %s ends in the last year that clients can read', (expiry) => {
  expect(expiryAfter(new Date(), expiry)?.toISOString()).toBe('9999-12-31T23:59:59.000Z');
});

test.each([1_700_000_000_000_000, -1e15, 1e300, 0])('the time %d is written with a year of four digits', (ms) => {
  expect(isTimestamp(boundedDate(ms).toISOString())).toBe(true);
});

test('a timestamp is refused if its offset takes it beyond those years', () => {
  const timestamps = ['9999-12-31T23:59:59.999Z', '9999-12-31T23:00:00-05:00', '0000-01-01T00:00:00+01:00', '0001-01-01T00:00:00+01:00'];
  expect(timestamps.map(isTimestamp)).toEqual([true, false, false, true]);
});
