import { expect, test } from '@jest/globals';
import { Operator } from '../operator/operator.js';

/** The seed is fixed, so that a failure comes from the change under test. `npm run test:operator` searches with fresh seeds. */
const SEED = 21;

test('60 random commands do what the model predicts, and then everything can be restored and deleted', async () => {
  const { succeeded, findings } = await new Operator({ seed: SEED, steps: 60, without: [], pairs: 0, kills: 0, silences: 0 }).run();
  expect(findings.join('\n\n')).toBe('');
  expect(succeeded.length).toBeGreaterThan(30);
}, 600_000);

test('two tenants who reuse names neither see nor change what the other one has', async () => {
  const { succeeded, findings } = await new Operator({
    seed: SEED,
    steps: 60,
    without: [],
    pairs: 0,
    kills: 0,
    silences: 0,
    tenants: 1,
  }).run();
  expect(findings.join('\n\n')).toBe('');
  expect(succeeded.length).toBeGreaterThan(10);
}, 600_000);
