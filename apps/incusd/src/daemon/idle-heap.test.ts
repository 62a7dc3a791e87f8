import { afterEach, beforeEach, describe, expect, jest, test } from '@jest/globals';
import { IdleHeap, v8Heap } from './idle-heap.js';

describe('the heap of a daemon', () => {
  const LIVE = 60;
  const warn = jest.fn();
  const collect = jest.fn(async () => void ([heldBytes, busyMs] = [LIVE, busyMs + 1_000]));
  let [heldBytes, busyMs] = [0, 0];
  let heap: IdleHeap;

  /** One period, in which the main thread works and leaves garbage. @returns The collections so far. */
  async function period(workMs: number, garbage: number): Promise<number> {
    busyMs += workMs;
    heldBytes += garbage;
    await jest.advanceTimersByTimeAsync(10_000);
    return collect.mock.calls.length;
  }

  beforeEach(() => {
    jest.useFakeTimers();
    warn.mockClear();
    collect.mockClear();
    [heldBytes, busyMs] = [LIVE, 2_000];
    heap = new IdleHeap({ warn }, { heldBytes: () => heldBytes, busyMs: () => busyMs, collect });
    heap.start();
  });

  afterEach(async () => {
    await heap.stop();
    jest.useRealTimers();
  });

  test('is collected once after the start, and once after work has ended', async () => {
    expect([await period(5, 0), await period(5, 0)]).toEqual([1, 1]);
    expect([await period(9_000, 40), await period(1_000, 10), await period(5, 0), await period(5, 0)]).toEqual([1, 1, 2, 2]);
  });

  test('is left alone until work has added a quarter', async () => {
    await period(5, 0);
    expect([await period(9_000, 14), await period(5, 0), await period(5, 1)]).toEqual([1, 1, 2]);
  });

  test('is collected once in five minutes under regular scrapes', async () => {
    for (let count = 0; count < 30; count++) expect(await period(300, 10)).toBe(1);
    expect(await period(300, 10)).toBe(2);
  });

  test('is judged by its new size after it has shrunk', async () => {
    await period(5, 0);
    expect([await period(9_000, -30), await period(5, 15)]).toEqual([1, 2]);
  });

  test('is not tried again at the same size if Node cannot collect it', async () => {
    collect.mockRejectedValueOnce(new Error('Inspector is not available'));
    expect([await period(5, 0), await period(9_000, 0), await period(5, 0), warn.mock.calls.length]).toEqual([1, 1, 1, 1]);
  });
});

test('this Node collects garbage on request', async () => {
  const garbage = new WeakRef({});
  await v8Heap.collect();
  expect(garbage.deref()).toBeUndefined();
});
