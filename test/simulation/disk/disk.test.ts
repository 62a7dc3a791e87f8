import { expect, test } from '@jest/globals';
import { sampleSize } from '../../../tools/test/sampling.mjs';
import { runSeed } from '../../../tools/test/seed.mjs';
import { kept, simulateApart } from '../machines/run-apart.js';

test('what a log and its snapshots acknowledged is there after any power cut, for a fixed set of seeds', async () => {
  // Seeds 57 and 138 brought back old segments with new heads.
  const seeds = sampleSize(140);
  expect(await simulateApart('disk', 1, seeds)).toMatch(kept(seeds));
}, 600_000);

test('for fresh seeds too', async () => {
  const from = runSeed();
  const seeds = sampleSize(40);
  expect(await simulateApart('disk', from, seeds)).toMatch(kept(seeds));
}, 600_000);
