import { afterEach, beforeEach, expect, jest, test } from '@jest/globals';
import { aligned, Loop } from './loop.js';

const failures: unknown[] = [];
let unfinished: (() => void)[] = [];
let runs = 0;

/** Each run lasts until {@link finishRun}. */
const slowLoop = (): Loop =>
  new Loop(
    () => new Promise<void>((resolve) => void (runs++, unfinished.push(resolve))),
    (error) => failures.push(error),
  );
const pass = (ms: number): Promise<void> => jest.advanceTimersByTimeAsync(ms);

function finishRun(): Promise<void> {
  unfinished.shift()?.();
  return pass(0);
}

beforeEach(() => {
  [runs, unfinished] = [0, []];
  jest.useFakeTimers();
});
afterEach(() => void jest.useRealTimers());

test('requests during a run share one further run, and periods during a run are skipped', async () => {
  const loop = slowLoop();
  loop.every(100);
  await pass(350);
  await finishRun();
  expect(runs).toBe(1);
  await pass(50);
  const requests = Promise.all([loop.now(), loop.now()]);
  await finishRun();
  await finishRun();
  await requests;
  expect(runs).toBe(3);
});

test('frequent requests do not delay a planned run, and a cancelled one can be planned again', async () => {
  const loop = slowLoop();
  loop.after(10);
  loop.cancel();
  for (let step = 0; step < 5; step++) {
    expect(runs).toBe(0);
    loop.after(100);
    await pass(20);
  }
  expect(runs).toBe(1);
});

test('a failure is reported, also a synchronous one, and the loop continues', async () => {
  const loop = new Loop(
    () => JSON.parse(''),
    (error) => failures.push(error),
  );
  loop.every(100);
  await pass(200);
  expect(failures).toHaveLength(2);
});

test('a stop waits for the run, and leaves no timer', async () => {
  const [loop, stopped] = [slowLoop(), jest.fn()];
  loop.every(100);
  await pass(100);
  // Counted without an await between: leftovers of other test files in this process may set timers, too.
  const timers = jest.getTimerCount();
  const stopping = loop.stop().then(stopped);
  loop.after(10);
  void loop.now();
  expect(jest.getTimerCount()).toBe(timers - 1);
  await pass(500);
  expect(stopped).not.toHaveBeenCalled();
  await finishRun();
  await stopping;
  await pass(500);
  expect(runs).toBe(1);
});

test('aligned loops run at the same moments, whenever they began, and not before one period', async () => {
  const moments: number[] = [];
  const ends = [];
  for (const delayMs of [30, 40]) {
    await pass(delayMs);
    ends.push(aligned(100)(() => moments.push(performance.now())));
  }
  await pass(250);
  for (const end of ends) end();
  await pass(250);
  expect(moments).toEqual([200, 200, 300, 300]);
});
