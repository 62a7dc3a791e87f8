import { readFileSync } from 'node:fs';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { DaemonSlice } from '../../../../../test/fixtures/daemon-slice.js';
import { GuardBed, PROBES } from '../../../../../test/fixtures/upstream-guards/probes.js';
import { VERDICTS } from '../../../../../test/fixtures/upstream-guards/verdicts.js';

let slice: DaemonSlice;
let bed: GuardBed;
beforeAll(async () => {
  slice = await DaemonSlice.start();
  bed = await GuardBed.make(slice);
}, 60_000);
afterAll(() => slice.dispose());

const probed = VERDICTS.flatMap(([guard, , verdict]) => ('probe' in verdict ? [{ guard, probe: verdict.probe }] : []));

test.each(probed)('$guard ($probe)', ({ probe }) => PROBES[probe](bed), 30_000);

test('every probe has a row, and the tests and files that the other rows name exist', () => {
  expect(probed.map(({ probe }) => probe).sort()).toEqual(Object.keys(PROBES).sort());
  const missing = VERDICTS.filter(
    ([, , verdict]) => 'file' in verdict && !readFileSync(verdict.file, 'utf8').includes('text' in verdict ? verdict.text : ''),
  );
  expect(missing).toEqual([]);
});
