import { expect, test } from '@jest/globals';
import { parseZoneRule } from '../output/zone-rule.js';
import { endOfTime } from './local-time.js';

const BERLIN = parseZoneRule('CET-1CEST,M3.5.0,M10.5.0/3')!;

test.each([
  ['2026-12-01', '2026-12-01T22:59:59.999Z'],
  ['2026-07-01 9:00', '2026-07-01T07:00:59.999Z'],
  ['2026/12/01 13:00 CET', '2026-12-01T12:00:59.999Z'],
  ['2026/12/01 13:00 UTC', '2026-12-01T13:00:59.999Z'],
  ['2026/12/01 13:00 +0545', '2026-12-01T07:15:59.999Z'],
  ['2026-12-01T13:00:05-03:30', '2026-12-01T16:30:05.999Z'],
  ['2026-12-01T13:00:05.123456789Z', '2026-12-01T13:00:05.123Z'],
  ['2026-10-25 02:30', '2026-10-25T01:30:59.999Z'],
  ['2026/10/25 02:30 CEST', '2026-10-25T00:30:59.999Z'],
])('%s ends at %s in Berlin', (text, expected) => {
  expect(new Date(endOfTime(text, BERLIN)).toISOString()).toBe(expected);
});

test.each([
  ['yesterday', 'use a form such as'],
  ['2026-02-30', 'no such date'],
  ['2026-12-01 24:00', 'no such date'],
  ['2026-03-29 02:30', 'skip that time'],
  ['2026/12/01 13:00 PST', 'PST is not the local time zone'],
])('%s is refused', (text, reason) => {
  expect(() => endOfTime(text, BERLIN)).toThrow(reason);
});
