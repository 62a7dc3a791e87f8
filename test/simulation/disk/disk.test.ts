import { expect, test } from '@jest/globals';
import { runSeed } from '../../../tools/test/seed.mjs';
import { kept, simulateApart } from '../machines/run-apart.js';

test('what a log and its snapshots acknowledged is there after any power cut, for a fixed set of seeds', async () => {
  // Seeds 57 and 138 brought back old segments with new heads.
  expect(await simulateApart('disk', 1, 140)).toMatch(kept(140));
}, 600_000);

test('for fresh seeds too', async () => {
  const from = runSeed();
  expect(await simulateApart('disk', from, 40)).toMatch(kept(40));
}, 600_000);
