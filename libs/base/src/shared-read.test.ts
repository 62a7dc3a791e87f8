import { expect, jest, test } from '@jest/globals';
import { sharedRead } from './shared-read.js';

test('callers that arrive during a read share the next one', async () => {
  let reads = 0;
  const read = sharedRead(() => Promise.resolve(++reads));
  expect(await Promise.all([read(), read(), read()])).toEqual([1, 2, 2]);
  expect(await read()).toBe(3);
});

test('a failed read fails the waiting callers, and not later ones', async () => {
  const read = sharedRead(jest.fn<() => Promise<string>>().mockRejectedValueOnce(new Error('silent')).mockResolvedValue('back'));
  expect(await Promise.allSettled([read(), read()])).toMatchObject([{ status: 'rejected' }, { status: 'rejected' }]);
  expect(await read()).toBe('back');
});
