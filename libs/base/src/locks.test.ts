import { expect, test } from '@jest/globals';
import { Locks, type LockWait } from './locks.js';

test('waiters get a lock in the order of their arrival, also after a failure', async () => {
  const locks = new Locks();
  const order: number[] = [];
  const runs = [1, 2, 3].map((number) =>
    locks.run('key', async () => {
      await Promise.resolve();
      order.push(number);
      if (number === 1) throw new Error('Failed');
    }),
  );
  expect(locks.isHeld('key')).toBe(true);
  expect((await Promise.allSettled(runs)).map(({ status }) => status)).toEqual(['rejected', 'fulfilled', 'fulfilled']);
  expect([order, locks.isHeld('key')]).toEqual([[1, 2, 3], false]);
});

test('a waiter that gives up never runs, and frees the locks that it already has', async () => {
  const locks = new Locks();
  const release = await locks.acquire('b');
  const events: string[] = [];
  const wait: LockWait = (giveUp) => {
    void Promise.resolve().then(() => giveUp(new Error('Busy')));
    return () => events.push('wait ended');
  };
  await expect(
    locks.runAll(
      ['b', 'a'],
      async () => events.push('ran'),
      () => wait,
    ),
  ).rejects.toThrow('Busy');
  expect(locks.isHeld('a')).toBe(false);
  release();
  await locks.untilFree('b');
  expect([events, locks.isHeld('b')]).toEqual([['wait ended'], false]);
});

test('two callers that name the same locks in opposite orders both finish', async () => {
  const locks = new Locks();
  expect(await Promise.all([locks.runAll(['a', 'b'], async () => 1), locks.runAll(['b', 'a', 'b'], async () => 2)])).toEqual([1, 2]);
});
