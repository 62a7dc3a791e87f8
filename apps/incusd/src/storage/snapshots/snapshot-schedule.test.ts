import { afterEach, describe, expect, jest, test } from '@jest/globals';
import { isScheduled, isStartupScheduled, lastScheduledMs, nextScheduledMs } from './snapshot-schedule.js';

/** Thursday, November 5th, 2026, 05:10. */
const AT = new Date(2026, 10, 5, 5, 10).getTime();
const MINUTE_MS = 60_000;

test.each([
  ['* * * * *', true],
  ['10 5 * * *', true],
  ['11 5 * * *', false],
  ['10 5,6 * * *', true],
  ['10 6-8 * * *', false],
  ['10 2,5-8/2 * * *', true],
  ['10 2,6-8/2 * * *', false],
  ['*/5 * * * *', true],
  ['*/7 * * * *', false],
  ['5/5 * * * *', true],
  ['10 5 5 11 *', true],
  ['10 5 5 nov thu', true],
  ['10 5 6 * thu', true],
  ['10 5 6 * *', false],
  ['10 5 * * fri', false],
  ['10 5 * * MON-FRI', true],
  ['1 1 1 1 *, 10 5 * * *', true],
  ['@startup, 10 5 * * *', true],
  ['@startup', false],
  ['@never', false],
  ['junk', false],
  ['10 5 * *', false],
])('%j at 05:10 of a Thursday: %s', (schedule, expected) => {
  expect(isScheduled(schedule, AT, 1)).toBe(expected);
});

describe('aliases', () => {
  const minutes = function* (from: Date, days: number): Generator<number> {
    for (let index = 0; index < days * 1440; index++) yield from.getTime() + index * MINUTE_MS;
  };
  const count = (alias: string, instance: number, days: number): number =>
    [...minutes(new Date(2026, 0, 1), days)].filter((minute) => isScheduled(alias, minute, instance)).length;

  test.each([
    ['@hourly', 1, 24],
    ['@daily', 3, 3],
    ['@midnight', 3, 3],
    ['@weekly', 14, 2],
    ['@monthly', 59, 2],
    ['@yearly', 31, 1],
    ['@Annually', 31, 1],
  ])('%s matches as often as its name says', (alias, days, times) => {
    for (const instance of [1, 500]) expect(count(alias, instance, days)).toBe(times);
  });

  test('instances do not all have the same minute', () => {
    const found = new Set<number>();
    for (let instance = 1; instance <= 60; instance++)
      for (let minute = 0; minute < 60; minute++) if (isScheduled('@hourly', AT + minute * MINUTE_MS, instance)) found.add(minute);
    expect(found.size).toBeGreaterThan(30);
  });
});

test('@startup matches only the start of an instance', () => {
  expect(isStartupScheduled('@daily, @Startup')).toBe(true);
  expect(isStartupScheduled('@daily')).toBe(false);
  expect(isStartupScheduled('')).toBe(false);
});

test.each([
  ['7', true],
  ['5-7', true],
  ['1/2', false],
])('the weekday %s names Sunday: %s', (weekday, expected) => {
  expect(isScheduled(`* * * * ${weekday}`, new Date(2026, 10, 8).getTime(), 1)).toBe(expected);
});

describe('in the nights in which summer time begins and ends', () => {
  const FORWARD = Date.parse('2031-03-30T01:00Z');
  const BACK = Date.parse('2031-10-26T01:00Z');
  const HALF_DAY_MS = 720 * MINUTE_MS;

  afterEach(() => void jest.restoreAllMocks());

  test.each([
    ['0 2 * * 0', FORWARD, ['01:00']],
    ['30 2 * * *', FORWARD, ['01:00']],
    ['0,30 1-3 * * *', FORWARD, ['00:00', '00:30', '01:00', '01:30']],
    ['30 2 * * 1', FORWARD, []],
    ['30 2 * * *', BACK, ['00:30']],
    ['0 1-3 * * *', BACK, ['23:00', '00:00', '02:00']],
  ])('%j near %i is due at %j UTC, for the scheduler and both searches', (schedule, shiftMs, expected) => {
    // The time zone of Berlin. A test cannot change that of its process.
    jest.spyOn(Date.prototype, 'getTimezoneOffset').mockImplementation(function (this: Date) {
      return this.getTime() >= FORWARD && this.getTime() < BACK ? -120 : -60;
    });
    const period = { afterMs: shiftMs - HALF_DAY_MS, untilMs: shiftMs + HALF_DAY_MS };
    const minutes = Array.from({ length: 1440 }, (_, index) => period.afterMs + index * MINUTE_MS);
    const due = minutes.filter((ms) => isScheduled(schedule, ms, 1));
    expect(due.map((ms) => new Date(ms).toISOString().slice(11, 16))).toEqual(expected);
    expect(lastScheduledMs(schedule, 1, period)).toBe(due.at(-1));
    for (const [index, ms] of due.entries()) expect(nextScheduledMs(schedule, 1, due[index - 1] ?? period.afterMs)).toBe(ms);
    expect(minutes.filter((ms) => isScheduled('@hourly', ms, 1))).toHaveLength(24);
  });
});
