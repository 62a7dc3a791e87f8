import { expect, test } from '@jest/globals';
import { sampleOf } from '../../fixtures/sample.js';
import { PLANTED_STORE_BUGS } from './planted-store-bugs.js';
import { simulateStore } from './simulate-store.js';

// A test of the tests: a simulation that finds nothing in a broken store would prove nothing about ours.
const SEEDS_MAX = 60;

test.each(sampleOf('store bugs', PLANTED_STORE_BUGS))(
  'the simulation notices: $name',
  async (bug) => {
    const { fromSeed = 1 } = bug;
    let found: string | undefined;
    for (let seed = fromSeed; found === undefined && seed < fromSeed + SEEDS_MAX; seed++) {
      const property = (await simulateStore({ seed, steps: 120, ...bug })).violation?.property;
      // A run may also stand still, which is not what these bugs are about: each breaks a promise.
      if (property !== 'run') found = property;
    }
    expect(found).toBeDefined();
  },
  600_000,
);
