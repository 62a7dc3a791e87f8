import { expect, test } from '@jest/globals';
import { sampleSize } from '../../../tools/test/sampling.mjs';
import { runSeed } from '../../../tools/test/seed.mjs';
import { simulateStore, type StoreReport } from './simulate-store.js';

const STEPS = 120;

async function expectKept(seed: number, isUpgraded = false): Promise<StoreReport> {
  const report = await simulateStore({ seed, steps: STEPS, isUpgraded });
  const replay = `again: npm run sim -- --store ${isUpgraded ? '--upgrade ' : ''}--seed ${seed} --steps ${STEPS}`;
  expect({ ...report.violation, replay }).toEqual({ replay });
  return report;
}

test('a fixed set of seeds keeps every promise of the store, and does something', async () => {
  const reports: StoreReport[] = [];
  for (let seed = 1; seed <= sampleSize(12); seed++) reports.push(await expectKept(seed));
  const sum = (of: (report: StoreReport) => number): number => reports.reduce((total, report) => total + of(report), 0);
  // The seeds differ too much for a sample to reach its share of each sum.
  const isWhole = reports.length === 12;
  expect(sum((one) => one.acknowledged)).toBeGreaterThan(isWhole ? 600 : 0);
  expect(sum((one) => one.retries)).toBeGreaterThan(isWhole ? 100 : 0);
  expect(sum((one) => one.reads)).toBeGreaterThan(isWhole ? 250 : 0);
  expect(sum((one) => one.trouble.length)).toBeGreaterThan(isWhole ? 150 : 0);
}, 600_000);

test('fresh seeds keep them too', async () => {
  const from = runSeed();
  for (let seed = from; seed < from + sampleSize(6); seed++) await expectKept(seed);
}, 600_000);

test('members of mixed versions keep them too, and none is shut out by the schema step', async () => {
  let rows = 0;
  const seeds = sampleSize(4);
  for (let seed = 1; seed <= seeds; seed++) rows += (await expectKept(seed, true)).rowsAfterStep;
  expect(rows).toBeGreaterThan(seeds === 4 ? 50 : 0);
}, 600_000);

test('the same seed is the same run', async () => {
  // A failure is worth nothing that cannot be repeated.
  expect(await simulateStore({ seed: 7, steps: STEPS })).toEqual(await simulateStore({ seed: 7, steps: STEPS }));
});
