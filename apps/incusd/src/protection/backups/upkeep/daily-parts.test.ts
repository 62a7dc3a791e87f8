import { expect, test } from '@jest/globals';
import { dueParts } from './daily-parts.js';

const dayMs = (day: number): number => Date.UTC(2027, 0, day, 3);
const numbersOn = (day: number, lastDay: number): number[] | undefined =>
  dueParts(new Date(dayMs(lastDay)).toISOString(), dayMs(day))?.map(({ number }) => number);

test.each([1, 3, 5])('a server that verifies every %i days reads each part once in 30 days', (interval) => {
  const days = Array.from({ length: 30 / interval }, (_, index) => 10 + index * interval);
  const read = days.flatMap((day) => numbersOn(day, day - interval) ?? []);
  expect(read.toSorted((a, b) => a - b)).toEqual(Array.from({ length: 30 }, (_, index) => index + 1));
});

test('all data is read after a long pause, and after the clock was ahead', () => {
  expect(numbersOn(36, 1)).toBeUndefined();
  expect(numbersOn(1, 36)).toBeUndefined();
});
