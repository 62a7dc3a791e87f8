import { expect, test } from '@jest/globals';
import type { BackupJobState } from '@incus/db/repositories/backups/backup-jobs.repository.js';
import { Seeded } from '../../../../../../test/simulation/seeded.js';
import { lastScheduledMs, nextScheduledMs } from '../../../storage/snapshots/snapshot-schedule.js';
import { isDue, type JobPlan, statusOf } from './job-plans.js';

const at = (day: number, hour: number, minute = 0): number => new Date(2026, 0, day, hour, minute).getTime();
const text = (ms: number): string => new Date(ms).toISOString();

function nightly(state: Partial<BackupJobState>): JobPlan {
  const done = text(at(1, 3));
  const rest = { coveredUntil: done, succeededAt: done, runnerId: null, startedAt: null, failedAt: null, error: '' };
  return {
    kind: 'server',
    subject: undefined,
    repository: undefined,
    repositoryName: 'r',
    schedule: '0 3 * * *',
    problem: '',
    state: { ...rest, ...state },
  };
}

test('a job is due from its time until a run covers it, however long that takes', () => {
  expect([at(2, 2, 59), at(2, 3), at(9, 1)].map((now) => isDue(nightly({}), now))).toEqual([false, true, true]);
  expect(isDue(nightly({ coveredUntil: text(at(9, 1)) }), at(9, 2))).toBe(false);
});

test('a failed job waits for ten minutes, or for its next time', () => {
  expect([at(2, 3, 10), at(2, 3, 11)].map((now) => isDue(nightly({ failedAt: text(at(2, 3, 1)) }), now))).toEqual([false, true]);
  expect(isDue(nightly({ failedAt: text(at(3, 2, 58)) }), at(3, 3))).toBe(true);
});

test('a run or a failure in the future counts for nothing', () => {
  const plan = nightly({ coveredUntil: text(at(400, 3)), failedAt: text(at(400, 4)) });
  expect([isDue(plan, at(2, 12)), statusOf(plan, at(2, 12))]).toEqual([true, 'overdue']);
});

test('a job is overdue after an hour, or after a day while it runs', () => {
  const statuses = (state: Partial<BackupJobState>): string[] =>
    [at(2, 3, 59), at(2, 4), at(3, 3)].map((now) => statusOf(nightly(state), now));
  expect(statuses({})).toEqual(['succeeded', 'overdue', 'overdue']);
  expect(statuses({ error: 'full' })).toEqual(['failed', 'overdue', 'overdue']);
  expect(statuses({ runnerId: 1 })).toEqual(['running', 'running', 'overdue']);
});

test('the next time of a schedule is the first one that makes a job due', () => {
  const random = new Seeded(29);
  for (let round = 0; round < 200; round++) {
    const schedule = random.pick(['@hourly', '@daily', '@weekly', '@monthly', '*/7 0,23 * * sun', '30 2 29 * *, 0 0 1 jul *']);
    const afterMs = at(1, 0) + random.below(365 * 86_400) * 1000;
    const nextMs = nextScheduledMs(schedule, round, afterMs) ?? 0;
    expect([nextMs - 1, nextMs].map((untilMs) => lastScheduledMs(schedule, round, { afterMs, untilMs }))).toEqual([undefined, nextMs]);
  }
});
