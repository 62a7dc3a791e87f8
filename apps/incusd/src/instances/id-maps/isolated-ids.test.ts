import { expect, test } from '@jest/globals';
import { isolatedStart, ownSpan } from './isolated-ids.js';

const range = { start: 1_000_000, count: 1_000_000 };
const K64 = 65_536;
const first = range.start + K64;

test('a container gets the first gap that is large enough, after the shared IDs', () => {
  const taken = [
    { start: first + 3 * K64, count: K64 },
    { start: first, count: K64 },
  ];
  expect(isolatedStart(range, K64, [], 0)).toBe(first);
  expect(isolatedStart(range, K64, taken, 0)).toBe(first + K64);
  expect(isolatedStart(range, 3 * K64, taken, 0)).toBe(first + 4 * K64);
  expect(isolatedStart(range, range.count - K64, [], 0)).toBe(first);
  expect(isolatedStart(range, range.count - K64 + 1, [], 0)).toBeUndefined();
});

test('a container keeps its IDs unless they overlap those of a different container or the shared IDs', () => {
  const former = first + 5 * K64;
  expect(isolatedStart(range, K64, [{ start: first, count: K64 }], former)).toBe(former);
  expect(isolatedStart(range, K64, [{ start: former + K64 - 1, count: 10 }], former)).toBe(first);
  expect(isolatedStart(range, K64, [], range.start + 12_345)).toBe(first);
});

test('entries of raw.idmap do not change the span of a map', () => {
  const map = [
    { containerId: 0, hostId: first, count: 1000 },
    { containerId: 1000, hostId: 1000, count: 1 },
    { containerId: 1001, hostId: first + 1001, count: K64 - 1001 },
  ];
  expect(ownSpan(first, map)).toEqual({ start: first, count: K64 });
});
