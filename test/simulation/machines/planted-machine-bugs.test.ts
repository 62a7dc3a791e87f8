import { expect, test } from '@jest/globals';
import { sampleOf } from '../../fixtures/sample.js';
import { PLANTED_MACHINE_BUGS } from './planted-machine-bugs.js';
import { simulateApart } from './run-apart.js';

// A test of the tests: a simulation that finds nothing in broken machines would prove nothing about ours.
const SEEDS_MAX = 60;
const BUGS = PLANTED_MACHINE_BUGS.map((bug, at) => ({ ...bug, at }));

test.each(sampleOf('machine bugs', BUGS))(
  'the simulation notices: $name',
  async ({ by, fromSeed = 1, at }) => {
    expect(await simulateApart(by, fromSeed, SEEDS_MAX, '--bug', String(at))).toContain(': 1 failed;');
  },
  600_000,
);
