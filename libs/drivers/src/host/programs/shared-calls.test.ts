import { expect, test } from '@jest/globals';
import { SharedCalls } from './shared-calls.js';

test('a call that hangs fails at the deadline, and is not repeated before it has ended', async () => {
  const calls = new SharedCalls<string>(1, (key) => new Error(`${key} is late`));
  let end: (result: string) => void = () => undefined;
  await expect(calls.run('a', () => new Promise((resolve) => (end = resolve)))).rejects.toThrow('a is late');
  await expect(calls.run('a', async () => 'second')).rejects.toThrow('a is late');
  expect(await calls.run('b', async () => 'other')).toBe('other');
  end('first');
  await new Promise(setImmediate);
  expect(await calls.run('a', async () => 'third')).toBe('third');
});
