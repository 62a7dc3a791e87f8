import { expect, jest, test } from '@jest/globals';
import { RowLocks } from './row-locks.js';

const rows = (...names: string[]): ReadonlySet<string> => new Set(names);

/** What those who wait are told, in the order in which they are. */
function story(locks: RowLocks): { readonly told: string[]; ask(first: string, ...names: string[]): void; settled(): Promise<void> } {
  const told: string[] = [];
  return {
    told,
    ask: (first, ...names) => {
      const granted = locks.admit(first, rows(...names));
      if (granted === undefined) told.push(`${first} goes`);
      else void granted.then(() => told.push(`${first} runs again`));
    },
    settled: () => new Promise((resolve) => setImmediate(resolve)),
  };
}

test('of one member one at a time changes a row; others do not wait for it', async () => {
  const locks = new RowLocks();
  const { told, ask, settled } = story(locks);
  ask('a', 'x');
  ask('b', 'x', 'y');
  ask('c', 'x');
  ask('d', 'z');
  await settled();
  expect(told).toEqual(['a goes', 'd goes']);
  locks.leave('a');
  await settled();
  expect(told.splice(0)).toEqual(['a goes', 'd goes', 'b runs again']);
  // It still holds the locks, whatever it changes now.
  ask('b', 'y');
  await settled();
  expect(told).toEqual(['b goes', 'c runs again']);
});

test('who was refused goes next, in the order of the log, also before those of this member', async () => {
  const locks = new RowLocks();
  const { told, ask, settled } = story(locks);
  locks.refused({ first: 'elsewhere', times: 1 }, rows('x'));
  locks.refused({ first: 'here', times: 1 }, rows('x'));
  ask('new', 'x');
  ask('here', 'x');
  ask('other', 'y');
  await settled();
  expect(told.splice(0)).toEqual(['other goes']);
  locks.through('elsewhere');
  await settled();
  expect(told.splice(0)).toEqual(['here runs again']);
  ask('here', 'x');
  locks.leave('here');
  await settled();
  expect(told).toEqual(['here goes', 'new runs again']);
});

test('who is overtaken again and again, by whatever, is waited for by all', async () => {
  const locks = new RowLocks();
  const { told, ask, settled } = story(locks);
  locks.refused({ first: 'reader', times: 3 }, rows('x'));
  ask('other', 'y');
  ask('reader', 'x');
  await settled();
  expect(told).toEqual(['reader goes']);
  locks.leave('reader');
  await settled();
  expect(told).toEqual(['reader goes', 'other runs again']);
});

test('who gives up waiting is not in the way of those behind', async () => {
  const locks = new RowLocks();
  const { told, ask, settled } = story(locks);
  for (const name of ['a', 'b', 'c']) ask(name, 'x');
  locks.withdraw('b');
  locks.leave('a');
  await settled();
  expect(told.splice(0)).toEqual(['a goes', 'c runs again']);
  locks.leave('c');
  ask('d', 'x');
  expect(told).toEqual(['d goes']);
});

test('who does not come is forgotten once, also while somebody else has the row', () => {
  jest.useFakeTimers();
  try {
    const locks = new RowLocks();
    expect(locks.admit('here', rows('x'))).toBeUndefined();
    locks.refused({ first: 'gone', times: 1 }, rows('x'));
    void locks.admit('next', rows('x'));
    expect(jest.getTimerCount()).toBe(1);
    jest.advanceTimersByTime(1000);
    // Only the end of the other's lock can change anything now.
    expect(jest.getTimerCount()).toBe(0);
  } finally {
    jest.useRealTimers();
  }
});

test('who does not come is not waited for long', async () => {
  const locks = new RowLocks();
  locks.refused({ first: 'gone', times: 1 }, rows('x'));
  await locks.admit('here', rows('x'));
  expect(locks.admit('here', rows('x'))).toBeUndefined();
});
