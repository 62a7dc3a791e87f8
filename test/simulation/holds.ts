import { test } from '@jest/globals';
import { sampleSize } from '../../tools/test/sampling.mjs';
import { runSeed } from '../../tools/test/seed.mjs';
import { Seeded } from './seeded.js';

const FIXED = 60;
const FRESH = 15;

/** `SEED=n` repeats one case of every claim. */
const only = process.env['SEED'];
const fresh = runSeed();

const seeds = (): number[] =>
  only === undefined
    ? [...Array.from({ length: sampleSize(FIXED) }, (_, at) => at + 1), ...Array.from({ length: sampleSize(FRESH) }, (_, at) => fresh + at)]
    : [Number(only)];

/**
 * A test of a claim about all inputs: it is given a generator to make one of them with, and throws where the claim is false.
 * The same inputs every time, and a few that nobody has seen.
 */
export function holds(claim: string, check: (random: Seeded) => void): void {
  test(claim, () => {
    for (const seed of seeds()) {
      try {
        check(new Seeded(seed));
      } catch (cause) {
        // The words of the cause as well: not every reporter shows it.
        throw new Error(`not for seed ${seed} (again: SEED=${seed}): ${cause instanceof Error ? cause.message : String(cause)}`, { cause });
      }
    }
  });
}

/** As `expect(…).toBe`, for what is asked a thousand times per case: a matcher of Jest costs more than what it looks at. */
export function same(actual: string | number | boolean | undefined, expected: string | number | boolean | undefined, what: string): void {
  if (actual !== expected) throw new Error(`${what}: ${actual} and not ${expected}`);
}
