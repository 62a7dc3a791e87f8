import { expect, test } from '@jest/globals';
import { sampleOf } from '../fixtures/sample.js';
import { Operator } from '../operator/operator.js';

/** The seed is fixed, so that a failure comes from the change under test. `npm run test:operator` searches with fresh seeds. */
const SEED = 21;

const RUNS = [
  ['60 random commands do what the model predicts, and then everything can be restored and deleted', {}, 30],
  ['two tenants who reuse names neither see nor change what the other one has', { tenants: 1 }, 10],
] as const;

for (const [title, options, successes] of sampleOf('operator', RUNS))
  test(title, async () => {
    const operator = new Operator({ seed: SEED, steps: 60, without: [], pairs: 0, kills: 0, silences: 0, ...options });
    const { succeeded, findings } = await operator.run();
    expect(findings.join('\n\n')).toBe('');
    expect(succeeded.length).toBeGreaterThan(successes);
  }, 600_000);
