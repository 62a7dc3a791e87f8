import { expect, test } from '@jest/globals';
import { testIf } from '../fixtures/skip.js';
import { KNOWN_FAILURES, KNOWN_REFUSALS } from './known.js';
import type { Need } from './needs.js';
import { chosen } from './play.js';
import { readRecording } from './recording.js';
import type { Result, Results, Row, Trial } from './row.js';

function expectedOutcome(id: string): Result['outcome'] {
  if (KNOWN_FAILURES.some(({ rows }) => rows.test(id))) return 'lifted';
  return KNOWN_REFUSALS.some((rows) => rows.test(id)) ? 'refused' : 'held';
}

function surprisesIn(rows: readonly Row[], results: Results): string[] {
  return rows
    .filter(({ id }) => results[id]?.outcome !== expectedOutcome(id))
    .map(({ id }) => `${id} is ${results[id]?.outcome}, not ${expectedOutcome(id)}: ${results[id]?.detail ?? 'remove it from known.ts'}`);
}

/**
 * Declares the tests of trials that have run before them.
 * @param hasNeed Whether the host of the daemon has it.
 */
export function judge(trials: readonly Trial[], results: () => Results, hasNeed: (need: Need) => boolean): void {
  for (const { name, rows } of chosen(trials)) {
    for (const need of new Set(rows.map(({ needs }) => needs))) {
      const own = rows.filter(({ needs }) => needs === need);
      const title = `${name}${need === undefined ? '' : `, with ${need}`}: ${own.length} rows hold, or fail as known`;
      testIf(need === undefined || hasNeed(need), `needs ${need}`)(title, () => {
        expect(surprisesIn(own, results())).toEqual([]);
      });
    }
  }

  test('no row is weaker than under stock Incus', () => {
    const stock = readRecording().outcomes;
    const weaker = Object.entries(results()).filter(([id, { outcome }]) => stock[id] === 'held' && ['lifted', 'refused'].includes(outcome));
    expect(weaker.map(([id]) => id)).toEqual([]);
  });
}
