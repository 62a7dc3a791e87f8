import { afterEach, beforeEach, expect, jest, test } from '@jest/globals';
import { pino } from 'pino';
import { EventQueue, EventsRefused } from './event-queue.js';

beforeEach(() => void jest.useFakeTimers());
afterEach(() => void jest.useRealTimers());

/** A queue of numbers, each of the given size, for a target that fails while `failure` is set. */
function setUp(size: number, attemptsMax?: number) {
  const target = { failure: undefined as Error | undefined, calls: 0, got: [] as number[] };
  const logged: { readonly events?: number; readonly reason: string }[] = [];
  const log = pino({}, { write: (line: string) => void logged.push(JSON.parse(line) as never) });
  const send = async (batch: readonly number[]): Promise<void> => {
    target.calls++;
    if (target.failure !== undefined) throw target.failure;
    target.got.push(...batch);
  };
  const queue = new EventQueue({ batchMax: 1, attemptsMax, sizeOf: () => size, send }, log);
  const add = (count: number): void => Array.from({ length: count }, (_, index) => index).forEach((event) => queue.add(event));
  return { target, logged, queue, add };
}

test('refused events are sent once, and reported at most once a minute with their count', async () => {
  const { target, logged, add } = setUp(1);
  target.failure = new EventsRefused('it answered 404');
  add(50);
  await jest.advanceTimersByTimeAsync(600_000);
  expect(target.calls).toBe(50);
  expect(logged).toMatchObject([1, 49].map((events) => ({ events, reason: 'it answered 404' })));
});

test('the queue of a target that is down is bounded by size, and keeps the newest events', async () => {
  const { target, logged, add } = setUp(1024 * 1024);
  target.failure = new Error('down');
  add(100);
  await jest.advanceTimersByTimeAsync(30_000);
  target.failure = undefined;
  await jest.advanceTimersByTimeAsync(60_000);
  expect(target.got).toEqual(Array.from({ length: 16 }, (_, index) => 84 + index));
  expect(logged.reduce((sum, { events = 0 }) => sum + events, 0)).toBe(84);
});

test('an event is dropped after the configured attempts', async () => {
  const { target, add } = setUp(1, 3);
  target.failure = new Error('down');
  add(1);
  await jest.advanceTimersByTimeAsync(600_000);
  expect(target.calls).toBe(3);
});

test('closing sends everything that waits', async () => {
  const { target, queue, add } = setUp(1);
  add(3);
  await queue.close();
  expect(target.got).toEqual([0, 1, 2]);
});
