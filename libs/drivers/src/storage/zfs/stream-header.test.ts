import { expect, test } from '@jest/globals';
import { difference, parseHeader, refreshAnswer, type StreamHeader } from './stream-header.js';

/** A letter per snapshot. A capital has the same name and another GUID. */
const header = (letters: string): StreamHeader => ({
  snapshot_datasets: letters.split('').map((guid) => ({ name: guid.toLowerCase(), guid })),
});

test.each([
  ['newer snapshots', 'a', 'bc', 'a', 'bc'],
  ['nothing new', 'abc', '', 'c', ''],
  ['a gap', 'ac', 'b', 'a', 'bc'],
  ['older snapshots that are left out', 'b', 'c', 'b', 'c'],
  ['snapshots that only share their names', 'AB', 'c', undefined, 'abc'],
])('a refresh with %s', (_what, target, wanted, base, sent) => {
  const answer = refreshAnswer(header('abc'), header(target), wanted.split(''));
  expect(difference(header('abc'), answer)).toEqual({ base, snapshots: sent.split('') });
});

test('a header may be empty, and names no other dataset', () => {
  expect(parseHeader({ snapshot_datasets: null })).toEqual(header(''));
  expect(() => parseHeader({ snapshot_datasets: [{ name: '../a', guid: '1' }] })).toThrow('Invalid ZFS migration header');
});
