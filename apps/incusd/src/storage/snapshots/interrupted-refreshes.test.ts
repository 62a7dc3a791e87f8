import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { Interrupter } from '../../../../../test/fixtures/interruptions/interrupter.js';
import { REFRESHES } from '../../../../../test/fixtures/interruptions/refreshes.js';
import { sampleOf } from '../../../../../test/fixtures/sample.js';

const interrupter = new Interrupter();
beforeAll(() => interrupter.start());
afterAll(() => interrupter.dispose());

test.each(sampleOf('interruptions', ['failure', 'power cut'] as const))(
  'after a %s at any step of a refresh, content and snapshots are all old or all new',
  async (by) => expect(await interrupter.run(Object.fromEntries(sampleOf(by, Object.entries(REFRESHES))), by)).toEqual([]),
  300_000,
);
