import { describe, expect, test } from '@jest/globals';
import { isScheduled, isStartupScheduled, type Minute, minuteOf } from './snapshot-schedule.js';

/** Thursday, November 5th, 2026, 05:10. */
const AT: Minute = { minute: 10, hour: 5, dayOfMonth: 5, month: 11, dayOfWeek: 4 };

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
  const minutes = function* (from: Date, days: number): Generator<Minute> {
    for (let index = 0; index < days * 1440; index++) yield minuteOf(new Date(from.getTime() + index * 60_000));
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
      for (let minute = 0; minute < 60; minute++) if (isScheduled('@hourly', { ...AT, minute }, instance)) found.add(minute);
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
  expect(isScheduled(`* * * * ${weekday}`, { ...AT, dayOfWeek: 0 }, 1)).toBe(expected);
});
