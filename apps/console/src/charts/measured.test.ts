import { expect, test } from '@jest/globals';
import { firstShown } from './measured.js';

test('a chart begins at the first value of any series, keeps its least width, and is whole without values', () => {
  const late = [null, null, null, 1];
  expect([
    firstShown([late, [null, 1, null, null]], 1),
    firstShown([late], 2),
    firstShown([late], 9),
    firstShown([[null, null]], 1),
  ]).toEqual([1, 2, 0, 0]);
});
