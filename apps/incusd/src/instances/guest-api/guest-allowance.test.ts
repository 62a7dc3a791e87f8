import { expect, test } from '@jest/globals';
import { GuestAllowances } from './guest-allowance.js';

test('requests that come faster than they are answered wait for a second at most; what is beyond is not kept', () => {
  let nowMs = 0;
  const allowances = new GuestAllowances(() => nowMs);
  const ask = (count: number): (number | undefined)[] => Array.from({ length: count }, () => allowances.request(1));
  const first = ask(10_000);
  expect(first.filter((waitMs) => waitMs === 0)).toHaveLength(200);
  const kept = first.filter((waitMs) => waitMs !== undefined);
  expect([kept.length, Math.max(...kept)]).toEqual([300, 1000]);
  expect(allowances.request(2)).toBe(0);
  nowMs += 1000;
  expect(ask(1)).toEqual([10]);
  nowMs += 10_000;
  expect(ask(200).every((waitMs) => waitMs === 0)).toBe(true);
});

test('connections are counted while they last', () => {
  const allowances = new GuestAllowances(() => 0);
  const ends = Array.from({ length: 65 }, () => allowances.connect(1));
  expect(ends.indexOf(undefined)).toBe(64);
  expect(allowances.connect(2)).toBeDefined();
  ends[0]?.();
  expect(allowances.connect(1)).toBeDefined();
});
