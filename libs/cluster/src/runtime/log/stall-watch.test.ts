import { afterEach, beforeEach, expect, jest, test } from '@jest/globals';
import { StallWatch } from './stall-watch.js';

let writeMs: number;
let changes: boolean[];
let watch: StallWatch;

beforeEach(() => {
  jest.useFakeTimers();
  changes = [];
  watch = new StallWatch(
    () => new Promise((resolve) => setTimeout(resolve, writeMs)),
    () => changes.push(watch.isStalled),
  );
});
afterEach(() => void jest.useRealTimers());

async function pass(seconds: number, unapplied = 0): Promise<void> {
  for (let step = 0; step < 2 * seconds; step++) {
    await jest.advanceTimersByTimeAsync(500);
    watch.check(1, 1 + unapplied);
  }
}

test.each([
  [15, 0],
  [6, 1],
])('a stall is found after %d s with %d waiting entries', async (seconds, unapplied) => {
  writeMs = 60_000;
  await pass(seconds, unapplied);
  expect(changes).toEqual([true]);
});

test('writes of 3 s begin no stall, and end one: a slow member must not be fenced', async () => {
  const states: boolean[] = [];
  for (writeMs of [3_000, 8_000, 3_000, 30]) {
    await pass(30, 1);
    states.push(watch.isStalled);
  }
  expect(states).toEqual([false, true, false, false]);
  expect(changes).toEqual([true, false]);
});

test('a pause of the process is no stall', async () => {
  writeMs = 61_000;
  void watch.probe();
  jest.advanceTimersByTime(60_000);
  await pass(2);
  expect(changes).toEqual([]);
});
