import { afterEach, expect, jest, test } from '@jest/globals';
import type { InstanceFigures } from '../../capabilities/measuring.js';
import { GuestFigures } from './guest-figures.js';

afterEach(() => void jest.useRealTimers());

test('an agent that hangs holds one scrape, and gets no second question until it has answered', async () => {
  jest.useFakeTimers();
  const [guests, vm, figures] = [new GuestFigures(), {}, { cpus: 1 } as InstanceFigures];
  let answer = (): void => undefined;
  const first = guests.of(vm, () => new Promise((resolve) => (answer = () => resolve(figures))));
  await jest.runAllTimersAsync();
  expect([await first, await guests.of(vm, async () => figures)]).toEqual([undefined, undefined]);
  answer();
  await jest.runAllTimersAsync();
  expect(await guests.of(vm, async () => figures)).toBe(figures);
});
