import { expect, test } from '@jest/globals';
import { type Ending, neverSucceeded, type Try } from './tally.js';

const tries = (count: number, kind: string, ending: Ending): Try[] => Array.from({ length: count }, () => ({ kind, ending }));

test('a kind that is always refused is a finding, unless it has succeeded once', () => {
  const all = [...tries(15, 'move', 'refused'), ...tries(15, 'copy', 'refused'), ...tries(1, 'copy', 'succeeded')];
  expect(neverSucceeded(all)).toEqual(['move: it never succeeded in 15 tries']);
});

test('it takes more tries that had to fail', () => {
  const all = [...tries(99, 'move', 'hopeless'), ...tries(100, 'copy', 'hopeless')];
  expect(neverSucceeded(all)).toEqual(['copy: it never succeeded in 100 tries']);
});
