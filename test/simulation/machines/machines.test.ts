import { expect, test } from '@jest/globals';
import { sampleSize } from '../../../tools/test/sampling.mjs';
import { runSeed } from '../../../tools/test/seed.mjs';
import { kept, simulateApart } from './run-apart.js';
import type { MachinesReport } from './simulate-machines.js';

test('machines with the production log and store keep every promise, for a fixed set of seeds', async () => {
  const seeds = sampleSize(30);
  const said = await simulateApart('machines', 1, seeds);
  expect(said).toMatch(kept(seeds));
  const [, revisions, installed] = /; (\d+) revisions, .* (\d+) snapshots installed/.exec(said) ?? [];
  // The seeds differ too much for a sample to reach its share of each sum.
  const isWhole = seeds === 30;
  expect(Number(revisions)).toBeGreaterThan(isWhole ? 800 : 0);
  if (isWhole) expect(Number(installed)).toBeGreaterThan(5);
}, 600_000);

test('fresh seeds keep them too', async () => {
  const from = runSeed();
  const seeds = sampleSize(12);
  expect(await simulateApart('machines', from, seeds)).toMatch(kept(seeds));
}, 600_000);

test('a server whose disk was full until the last moment writes again after its next try', async () => {
  expect(await simulateApart('machines', 637_621_387, 1)).toContain(': 0 failed;');
});

test('a member that catches up over a network that reorders causes no storm of messages', async () => {
  expect(await simulateApart('machines', 1_668_424_309, 1)).toContain(': 0 failed;');
});

test('the same seed is the same run', async () => {
  const report = async (): Promise<MachinesReport> => {
    const said = await simulateApart('machines', 8, 1);
    return JSON.parse(said.slice(0, said.lastIndexOf('}') + 1)) as MachinesReport;
  };
  const first = await report();
  expect(first.trouble.length).toBeGreaterThan(20);
  expect(await report()).toEqual(first);
});
