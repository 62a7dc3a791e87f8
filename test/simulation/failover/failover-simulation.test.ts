import { expect, test } from '@jest/globals';
import { type Mistakes, simulateFailover } from './simulate-failover.js';
import { sampleOf } from '../../fixtures/sample.js';

/** `FAILOVER_SEEDS=200` runs more. */
const SEEDS = Number(process.env['FAILOVER_SEEDS'] ?? 2);

test('a replicated instance never runs twice, through failovers, moves and all faults', async () => {
  const total = { failovers: 0, moves: 0 };
  for (let seed = 1; seed <= SEEDS; seed++) {
    const { violations, counts } = await simulateFailover(seed);
    expect({ seed, violations }).toEqual({ seed, violations: [] });
    total.failovers += counts.failovers;
    total.moves += counts.moves;
  }
  expect(total.failovers).toBeGreaterThan(0);
  expect(total.moves).toBeGreaterThan(0);
}, 600_000);

const MISTAKES: [string, Mistakes][] = [
  ['healing does not wait for the lease', { waitMs: 0 }],
  ['a late start ignores the epoch', { checksEpoch: false }],
];

test.each(sampleOf('mistakes', MISTAKES))(
  'two running are found when %s',
  async (_, mistakes) => {
    const found: string[] = [];
    for (let seed = 1; seed <= 40 && found.length === 0; seed++) found.push(...(await simulateFailover(seed, mistakes)).violations);
    expect(found[0]).toContain('two are running');
  },
  600_000,
);
