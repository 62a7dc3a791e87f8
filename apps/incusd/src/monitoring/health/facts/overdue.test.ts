import { expect, test } from '@jest/globals';
import { isScheduled, lastScheduledMs } from '../../../storage/snapshots/snapshot-schedule.js';
import { overdueSince } from './overdue.js';

const at = (day: number, hour: number, minute = 0): number => new Date(2027, 2, day, hour, minute).getTime();
const daily = { id: 1, schedule: '0 6 * * *', expiry: '', sinceMs: at(1, 0), newestMs: at(9, 6) };

test.each([
  ['the last one is missing', daily, at(10, 12), at(10, 6)],
  ['there is no snapshot at all', { ...daily, newestMs: undefined }, at(10, 5), at(9, 6)],
  ['it may still be under way', daily, at(10, 6, 10), undefined],
  ['a later snapshot was taken by hand', { ...daily, newestMs: at(10, 9) }, at(10, 12), undefined],
  ['the instance was started later', { ...daily, sinceMs: at(10, 7) }, at(10, 12), undefined],
  ['it would have expired', { ...daily, expiry: '2H' }, at(10, 12), undefined],
  ['the stored expiry is invalid', { ...daily, expiry: 'soon' }, at(10, 12), at(10, 6)],
  ['the schedule names no day that exists', { ...daily, schedule: '0 0 30 2 *', sinceMs: 0, newestMs: 0 }, at(10, 12), undefined],
])('overdue time of a snapshot when %s', (_title, owner, nowMs, expected) => {
  expect(overdueSince(owner, nowMs)).toBe(expected);
});

test.each(['@hourly', '@daily', '@weekly', '*/7 1-3 * * mon', '59 23 25 * *, @startup, 30 2 27 * *'])(
  'the last due minute of %s is the last one that the scheduler accepts',
  (schedule) => {
    const untilMs = at(31, 0, 30);
    let expected = untilMs;
    while (!isScheduled(schedule, expected, 7)) expected -= 60_000;
    expect(lastScheduledMs(schedule, 7, { afterMs: 0, untilMs })).toBe(expected);
  },
);
