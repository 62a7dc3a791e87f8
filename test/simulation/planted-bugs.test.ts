import { expect, test } from '@jest/globals';
import { sampleOf } from '../fixtures/sample.js';
import { PLANTED_BUGS } from './planted-bugs.js';
import { simulate } from './sim-cluster.js';

// A test of the tests: a simulation that finds nothing in a broken Raft would prove nothing about ours.
const SEEDS_MAX = 400;

test.each(sampleOf('Raft bugs', PLANTED_BUGS))(
  'the simulation notices: $name',
  (bug) => {
    const { fromSeed = 1 } = bug;
    let found: string | undefined;
    for (let seed = fromSeed; found === undefined && seed < fromSeed + SEEDS_MAX; seed++) {
      const property = simulate({ seed, steps: 6000, ...bug }).violation?.property;
      // Standing still is not what these bugs are about: each breaks a promise.
      if (property !== 'liveness' && property !== 'simulation') found = property;
    }
    expect(found).toBeDefined();
  },
  60_000,
);
