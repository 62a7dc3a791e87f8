import { expect, test } from '@jest/globals';
import { maxStaleMs } from './stale-answers.js';

test.each([
  [undefined, undefined],
  ['no-cache', undefined],
  ['max-age=0', undefined],
  ['max-stale', Number.POSITIVE_INFINITY],
  ['no-transform, Max-Stale', Number.POSITIVE_INFINITY],
  ['max-stale=90', 90_000],
  ['max-stale="5", max-age=0', 5000],
  ['max-stale=0', 0],
  // What cannot be understood is no permission.
  ['max-stale=soon', undefined],
  ['x-max-stale', undefined],
])('Cache-Control: %s lets an answer be %s ms old', (header, expected) => {
  expect(maxStaleMs(header)).toBe(expected);
});
