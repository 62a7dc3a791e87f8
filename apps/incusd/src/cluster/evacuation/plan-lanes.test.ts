import { expect, jest, test } from '@jest/globals';
import type { EvacuationStep, InstancePlan, MovableInstance } from '@incus/scheduler/evacuation.js';
import { inLanes } from './plan-lanes.js';

test.each<[string, number, boolean, EvacuationStep]>([
  ['moves on shared storage', 16, true, { kind: 'move', to: 'two' }],
  ['moves on local storage', 4, false, { kind: 'move', to: 'two' }],
  ['live migrations', 4, true, { kind: 'move', to: 'two', isLive: true }],
  ['refresh moves', 4, true, { kind: 'move', to: 'two', isRefresh: true }],
  ['stateful stops', 4, true, { kind: 'stateful-stop' }],
])('%s run %d at a time, in the order of the plans', async (_, lanes, isOnSharedStorage, step) => {
  const ids = Array.from({ length: 20 }, (_one, id) => id);
  const plans = ids.map((id) => ({ instance: { id, isOnSharedStorage } as MovableInstance, steps: [step], reason: '' }));
  const begun: number[] = [];
  const done = inLanes(plans, ({ instance }) => Promise.resolve(void begun.push(instance.id)));
  expect(begun).toHaveLength(lanes);
  await done;
  expect(begun).toEqual(ids);
});

test('starts that hang give up their lanes', async () => {
  jest.useFakeTimers();
  try {
    const plans = [0, 1, 2, 3, 4].map(
      (id): InstancePlan => ({ instance: { id } as MovableInstance, steps: [{ kind: 'start' }], reason: '' }),
    );
    const ends: (() => void)[] = [];
    const done = inLanes(plans, () => new Promise((resolve) => void ends.push(resolve)));
    expect(ends).toHaveLength(4);
    await jest.advanceTimersByTimeAsync(5_000);
    expect(ends).toHaveLength(5);
    for (const end of ends) end();
    await done;
  } finally {
    jest.useRealTimers();
  }
});
