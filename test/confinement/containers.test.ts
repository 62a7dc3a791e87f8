import { beforeAll } from '@jest/globals';
import { describeIf } from '../fixtures/skip.js';
import { judge } from './judge.js';
import { playLocally } from './local.js';
import { hostHas } from './needs.js';
import type { Results } from './row.js';
import { CONTAINER_TRIALS } from './table.js';

describeIf(process.getuid?.() === 0, 'needs root')('the root of a container tries to lift its restrictions', () => {
  let results: Results;

  beforeAll(async () => {
    results = await playLocally(CONTAINER_TRIALS, { flavour: 'ours' });
  }, 900_000);

  judge(CONTAINER_TRIALS, () => results, hostHas);
});
