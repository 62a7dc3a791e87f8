import { expect, test } from '@jest/globals';
import { FILE_TICK_MS, markFileTime } from './doubted-files.js';

const START_MS = Date.parse('2026-01-01T12:00:00Z');
const HOUR_MS = 3_600_000;

function markAfterStep(stepMs: number): number {
  let nowMs = START_MS;
  const sinceMs = markFileTime({ nowMs: () => nowMs });
  nowMs += stepMs;
  return sinceMs();
}

test('a mark stays where it is when the clock moves forward', () => {
  expect(markAfterStep(HOUR_MS)).toBe(START_MS - FILE_TICK_MS);
});

test('a mark lies before the changes that were made after the clock was set back', () => {
  expect(markAfterStep(-HOUR_MS)).toBeLessThanOrEqual(START_MS - HOUR_MS - FILE_TICK_MS);
  expect(markAfterStep(-HOUR_MS)).toBeGreaterThan(START_MS - 2 * HOUR_MS);
});
