import { expect, jest, test } from '@jest/globals';
import { GuestMemory, processUsage } from './vm-usage.js';

test('a process has CPU time and memory without being asked', () => {
  const { cpuSeconds, memoryBytes } = processUsage(process.pid, { nics: [] });
  expect(cpuSeconds).toBeGreaterThan(0);
  expect(memoryBytes).toBeGreaterThan(2 ** 20);
});

test.each([-1, 0, 1001, Number.NaN])('a VM with 1000 bytes cannot say that it uses %d', async (bytes) => {
  const memory = new GuestMemory();
  await memory.refresh(async () => bytes, 1000);
  expect(memory.bytes).toBeUndefined();
});

test('an agent is asked rarely and one question at a time, and its answer expires', async () => {
  let nowMs = 0;
  const memory = new GuestMemory(() => nowMs);
  await memory.refresh(async () => 500, 1000);
  const hang = jest.fn(() => new Promise<number>(() => undefined));
  await memory.refresh(hang, 1000);
  expect([memory.bytes, hang.mock.calls.length]).toEqual([500, 0]);
  for (nowMs of [60_000, 600_000]) void memory.refresh(hang, 1000);
  expect([memory.bytes, hang.mock.calls.length]).toEqual([undefined, 1]);
});
