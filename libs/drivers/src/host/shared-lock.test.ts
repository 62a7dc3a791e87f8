import { expect, test } from '@jest/globals';
import { SharedLock } from './shared-lock.js';

/** A piece of work that lasts until told otherwise. */
function piece(log: string[], name: string): { work: () => Promise<void>; end: () => void } {
  let end: () => void = () => undefined;
  const ended = new Promise<void>((resolve) => {
    end = resolve;
  });
  return {
    work: async () => {
      log.push(`${name} begins`);
      await ended;
      log.push(`${name} ends`);
    },
    end,
  };
}
const soon = (): Promise<void> => new Promise((resolve) => setImmediate(resolve));

test('readers overlap, writers do not, and nobody overtakes a writer', async () => {
  const lock = new SharedLock();
  const log: string[] = [];
  const [first, second, writer, late] = ['first', 'second', 'writer', 'late'].map((name) => piece(log, name)) as [
    ReturnType<typeof piece>,
    ReturnType<typeof piece>,
    ReturnType<typeof piece>,
    ReturnType<typeof piece>,
  ];
  const all = [lock.shared(first.work), lock.shared(second.work), lock.exclusive(writer.work), lock.shared(late.work)];
  await soon();
  expect(log).toEqual(['first begins', 'second begins']);
  for (const one of [first, second]) one.end();
  await soon();
  expect(log.slice(2)).toEqual(['first ends', 'second ends', 'writer begins']);
  writer.end();
  await soon();
  expect(log.slice(5)).toEqual(['writer ends', 'late begins']);
  late.end();
  await Promise.all(all);
});

test('a failure lets the next one in', async () => {
  const lock = new SharedLock();
  await expect(lock.exclusive(() => Promise.reject(new Error('no')))).rejects.toThrow('no');
  await expect(lock.shared(() => Promise.reject(new Error('no')))).rejects.toThrow('no');
  expect(await lock.exclusive(() => Promise.resolve('in'))).toBe('in');
});
