import { expect, test } from '@jest/globals';
import { cpuNanoseconds, cpuSeconds } from './vm-state.js';

test('CPU time is a whole number of nanoseconds', () => {
  const [userTicks, systemTicks] = [3_200, 38];
  const stat = `1 (qemu system) S ${Array.from({ length: 10 }, () => 0).join(' ')} ${userTicks} ${systemTicks} 0`;
  expect(cpuSeconds(stat)).toBeCloseTo(32.38);
  expect(cpuNanoseconds(stat)).toBe(32_380_000_000);
});
