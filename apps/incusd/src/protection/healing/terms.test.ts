import { describe, expect, test } from '@jest/globals';
import { fencedByMs, healingThresholdMs, leaseMsOf, suspicionMsOf } from './terms.js';

const values = (healing: string, offline = '20') => ({
  text: (key: string): string => (key === 'cluster.healing_threshold' ? healing : offline),
});

test('a member is healed after the threshold, never before it is told to be offline, and by default never', () => {
  expect(healingThresholdMs(values('0'))).toBeUndefined();
  expect(healingThresholdMs(values('60'))).toBe(60_000);
  expect(healingThresholdMs(values('5'))).toBe(20_000);
});

describe.each([11_000, 20_000, 60_000, 600_000])('with a threshold of %i ms', (thresholdMs) => {
  const leaseMs = leaseMsOf(thresholdMs);

  test('a member has ended its instances before others start them, by whatever clock within a tenth', () => {
    for (const rate of [0.91, 1, 1.09]) expect(fencedByMs(leaseMs) * rate).toBeGreaterThan(leaseMs + 1000);
  });

  test('waiting for the lease makes nobody wait much longer than the threshold', () => {
    expect(suspicionMsOf(thresholdMs) + fencedByMs(leaseMs)).toBeLessThanOrEqual(thresholdMs + 2000);
  });
});
