import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { sampleOf } from '../../../../test/fixtures/sample.js';
import { Interrupter } from '../../../../test/fixtures/interruptions/interrupter.js';
import { SIMPLE_CHANGES } from '../../../../test/fixtures/interruptions/simple-changes.js';

/** `test/release/interruptions.test.ts` adds power cuts, and the changes that combine features. */
const interrupter = new Interrupter();
beforeAll(() => interrupter.start());
afterAll(() => interrupter.dispose());

test.each(['kill', 'failure'] as const)(
  'a %s at any step leaves nothing half done',
  async (by) => {
    const changes = Object.fromEntries(sampleOf(by, Object.entries(SIMPLE_CHANGES)));
    expect(await interrupter.run(changes, by)).toEqual([]);
  },
  600_000,
);
