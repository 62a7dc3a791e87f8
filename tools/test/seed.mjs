/** A run of the tests has one seed. Every test that draws random input starts from it. */
import { randomInt } from 'node:crypto';

/** Tests have fixed seeds below this one. */
const FRESH_MIN = 1_000_000;
const SEED_MAX = 2 ** 31;

export const freshSeed = () => randomInt(FRESH_MIN, SEED_MAX);

/** @param {string} text */
export function parseSeed(text) {
  if (!/^\d+$/.test(text) || Number(text) > SEED_MAX) throw new Error(`Invalid seed "${text}": use a number from 0 to ${SEED_MAX}`);
  return Number(text);
}

/** The seed of this run. The first process that asks chooses and prints it, and its children inherit it. */
export function runSeed() {
  if (!process.env['INCUS_TEST_SEED']) {
    process.env['INCUS_TEST_SEED'] = String(freshSeed());
    console.error(`Seed: INCUS_TEST_SEED=${process.env['INCUS_TEST_SEED']}`);
  }
  return parseSeed(process.env['INCUS_TEST_SEED']);
}
