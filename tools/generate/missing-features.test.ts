import { join } from 'node:path';
import { expect, test } from '@jest/globals';
import { MISSING_FEATURES, OTHER_REFUSALS } from './missing-features.mjs';
import { findRefusals, mismatches, refusalsIn } from './not-implemented.mjs';

const LISTED = [...MISSING_FEATURES, ...OTHER_REFUSALS];
const REFUSALS = findRefusals(join(import.meta.dirname, '../..'));

test('the manual lists every 501 of the source, and nothing else', () => {
  expect(mismatches(REFUSALS, LISTED)).toEqual([]);
});

test.each([
  ['a string', "throw notImplemented('teleportation');", 'teleportation'],
  ['a template on its own line', 'throw notImplemented(\n  `teleportation of ${name}`,\n);', 'teleportation of '],
  ['a variable', 'throw notImplemented(feature);', ''],
  ['the constructor', "throw new Fault('not-implemented', 'Not implemented: teleportation');", 'teleportation'],
])('an unlisted 501 is reported when its message is given by %s', (_form, source, message) => {
  expect(mismatches([...REFUSALS, ...refusalsIn('apps/incusd/src/new.ts', source)], LISTED)).toEqual([
    expect.stringContaining(`apps/incusd/src/new.ts answers 501 with "${message}…"`),
  ]);
});

test('an entry is reported when its 501 is gone from the source', () => {
  const remaining = REFUSALS.filter(({ message }) => !message.startsWith('writable NBD'));
  expect(mismatches(remaining, LISTED)).toEqual([expect.stringContaining('No code answers 501 for "writable NBD"')]);
});
