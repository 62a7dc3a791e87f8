import { expect, test } from '@jest/globals';
import { armExpiredTimers } from './expired-timers.js';

/** A list with one timer. All numbers are below 128. */
function imageOf(ticks: number, left: number, interval: number): Buffer {
  const timer = [5 * 8, ticks, 7 * 8, 0, 8 * 8, left, 9 * 8, interval, 10 * 8, 0];
  const file = [1 * 8, 17, 12 * 8 + 2, timer.length, ...timer];
  return Buffer.from([...Buffer.alloc(8), file.length, 0, 0, 0, ...file]);
}

test('a periodic timer that has expired gets a nanosecond', () => {
  const image = imageOf(3, 0, 1);
  expect(armExpiredTimers(image)).toBe(true);
  expect(image).toEqual(imageOf(3, 1, 1));
});

test.each([
  ['is running', 0, 9, 1],
  ['is switched off', 0, 0, 1],
  ['has expired for good', 1, 0, 0],
])('one that %s stays', (_, ticks, left, interval) => {
  const image = imageOf(ticks, left, interval);
  expect(armExpiredTimers(image)).toBe(false);
  expect(image).toEqual(imageOf(ticks, left, interval));
});
