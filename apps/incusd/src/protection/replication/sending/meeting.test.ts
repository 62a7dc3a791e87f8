import { expect, jest, test } from '@jest/globals';
import { Meeting } from './meeting.js';

const joined = (items: readonly string[]): string => items.join();

test('those who join act together, once the others have left', async () => {
  const meeting = new Meeting([1, 2, 3], joined);
  const results = Promise.all([meeting.join(1, 'a'), meeting.join(2, 'b')]);
  meeting.leave(3);
  expect(await results).toEqual(['a,b', 'a,b']);
});

test('a late party is named, and acts alone', async () => {
  const onLate = jest.fn();
  const meeting = new Meeting([1, 2], joined, { ms: 1, onLate });
  expect(await meeting.join(1, 'a')).toBe('a');
  expect(onLate.mock.calls).toEqual([[2]]);
  expect(await meeting.join(2, 'b')).toBe('b');
});
