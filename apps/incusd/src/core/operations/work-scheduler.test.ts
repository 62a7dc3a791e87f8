import { setImmediate as nextTurn } from 'node:timers/promises';
import { afterEach, beforeEach, expect, jest, test } from '@jest/globals';
import { SLOW_WORK, type WorkKind } from './slow-work.js';
import { type WorkOrder, WorkScheduler } from './work-scheduler.js';

let scheduler: WorkScheduler;
let running: Map<string, () => void>;
beforeEach(() => {
  jest.useFakeTimers({ doNotFake: ['setImmediate'] });
  [scheduler, running] = [new WorkScheduler(), new Map()];
});
afterEach(() => void jest.useRealTimers());

/** A task named `a1` belongs to the owner `a`. */
const add = (kind: WorkKind, name: string, order: Partial<WorkOrder> = {}): Promise<void> =>
  scheduler.run(kind, { owner: name.slice(0, 1), ...order }, () => new Promise((end) => running.set(name, end)));
const addMany = (kind: WorkKind, owner: string, count: number, order: Partial<WorkOrder> = {}): void => {
  for (let at = 0; at < count; at++) void add(kind, `${owner}${at}`, order);
};
const countOf = (owner: string): number => [...running.keys()].filter((name) => name.startsWith(owner)).length;

/** Ends the oldest task. @returns Its name. */
async function endOne(): Promise<string> {
  const [[name, end] = ['', () => undefined]] = running;
  running.delete(name);
  end();
  await nextTurn();
  return name;
}

test('each busy owner leaves slots for later ones, and busy owners end up with equal shares', async () => {
  for (const owner of 'abcd') addMany('imageDownload', owner, 50);
  expect(['a', 'b', 'c', 'd'].map(countOf)).toEqual([4, 2, 1, 1]);
  for (let ended = 0; ended < 16; ended++) await endOne();
  const counts = ['a', 'b', 'c', 'd'].map(countOf);
  expect(Math.max(...counts) - Math.min(...counts)).toBeLessThanOrEqual(1);
  expect(running.size).toBeLessThanOrEqual(8);
});

test('owners of a queue with one slot alternate, and an urgent task passes only those of its owner', async () => {
  const queue = { key: 1, slots: () => 1 };
  addMany('backupJob', 'a', 3, { queue });
  addMany('backupJob', 'b', 2, { queue });
  void add('backupJob', 'a-urgent', { queue, isUrgent: true });
  const order: string[] = [];
  while (running.size > 0) order.push(await endOne());
  expect(order).toEqual(['a0', 'b0', 'a-urgent', 'b1', 'a1', 'a2']);
});

test('a wait ends with its signal or its deadline, and a full queue refuses only its owner', async () => {
  addMany('historySearch', 'a', 2);
  const cancel = new AbortController();
  const cancelled = add('historySearch', 'a-cancelled', { signal: cancel.signal });
  const late = Promise.allSettled(Array.from({ length: SLOW_WORK.historySearch.waitingMax - 1 }, () => add('historySearch', 'a-late')));
  await expect(add('historySearch', 'a-refused')).rejects.toThrow('6 of your searches of the operation history are waiting already');
  addMany('historySearch', 'b', 1);
  cancel.abort(new Error('cancelled'));
  await expect(cancelled).rejects.toThrow('cancelled');
  jest.advanceTimersByTime(SLOW_WORK.historySearch.waitMs);
  expect((await late)[0]).toMatchObject({ reason: { message: expect.stringContaining('has waited 1 min for other searches') } });
  expect([[...running.keys()], scheduler.waiting('historySearch', { owner: 'a' })]).toEqual([['a0', 'a1', 'b0'], 0]);
});

test('operations that wait for something else give up their slots, so they cannot block each other', async () => {
  addMany('operation', 'a', 8);
  const first = running.size;
  jest.advanceTimersByTime(SLOW_WORK.operation.heldMs);
  await nextTurn();
  expect([first < 8, running.size]).toEqual([true, 2 * first]);
});
