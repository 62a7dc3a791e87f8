import { expect, test } from '@jest/globals';
import { goDate } from './go-date.js';
import { nextSnapshotName } from './snapshot-name.js';

const NOW = new Date(2026, 10, 5, 15, 4, 9, 120);

test.each([
  ['', [], 'snap0'],
  ['', ['snap0', 'snap1', 'other'], 'snap2'],
  ['', ['snap7'], 'snap8'],
  // As Incus' scanner reads names: what follows the number does not matter.
  ['', ['snap3-before-upgrade'], 'snap4'],
  ['daily-%d-x', ['daily-4-x', 'daily-9-y'], 'daily-5-x'],
  ['fixed', [], 'fixed'],
  ['fixed', ['fixed'], 'fixed-0'],
  ['fixed', ['fixed', 'fixed-0', 'fixed-1'], 'fixed-2'],
  ['{{ creation_date|date:"2006-01-02_15-04-05" }}', [], '2026-11-05_15-04-09'],
  ["a{{creation_date|date:'Jan2'}}-%d", ['aNov5-0'], 'aNov5-1'],
  ['{% if true %}yes{% endif %}', [], 'yes'],
])('pattern %j beside %j gives %s', (pattern, taken, name) => {
  expect(nextSnapshotName(pattern, taken, NOW)).toBe(name);
});

test('a pattern counts once at most', () => {
  expect(() => nextSnapshotName('%d-%d', [], NOW)).toThrow("Snapshot pattern may contain '%d' only once");
});

test('a broken template is refused', () => {
  expect(() => nextSnapshotName('{{ creation_date', [], NOW)).toThrow('Failed to render template');
});

test.each([
  ['2006-01-02 15:04:05', '2026-11-05 15:04:09'],
  ['Monday, 2 January 06', 'Thursday, 5 November 26'],
  ['Mon Jan _2 3:4:5 PM', 'Thu Nov  5 3:4:9 PM'],
  ['03:04pm', '03:04pm'],
  ['05.000 05.999 05.999999', '09.120 09.12 09.12'],
  ['002', '309'],
  ['plain', 'plain'],
])('layout %j', (layout, text) => {
  expect(goDate(NOW, layout)).toBe(text);
});
