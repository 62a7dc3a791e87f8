import { once } from 'node:events';
import { PassThrough } from 'node:stream';
import { afterEach, beforeEach, expect, jest, test } from '@jest/globals';
import { LiveDeadline } from './live-deadline.js';

const MINUTE_MS = 60_000;
const deadlineOf = (): LiveDeadline => new LiveDeadline(() => Promise.resolve(new PassThrough()), new AbortController().signal);

beforeEach(() => void jest.useFakeTimers({ doNotFake: ['nextTick'] }));
afterEach(() => void jest.useRealTimers());

test('a phase that misses its deadline loses its connections, and the error names the next step', async () => {
  const deadline = deadlineOf();
  const connection = await deadline.connect('memory');
  const phase = deadline.limit('memory', 4 * 2 ** 30, async () => {
    await once(connection, 'close');
    throw new Error('broken pipe');
  });
  jest.advanceTimersByTime(17 * MINUTE_MS);
  expect(deadline.signal.aborted).toBe(false);
  jest.advanceTimersByTime(MINUTE_MS);
  await expect(phase).rejects.toThrow(/memory was not transferred within 18 minutes.*--stateless/);
  expect(deadline.signal.aborted).toBe(true);
});

test('a phase that ends in time keeps its own error, and its deadline does not cancel the next one', async () => {
  const deadline = deadlineOf();
  await expect(deadline.limit('disk', 0, () => Promise.reject(new Error('no room')))).rejects.toThrow('no room');
  jest.advanceTimersByTime(60 * MINUTE_MS);
  expect(deadline.signal.aborted).toBe(false);
});
