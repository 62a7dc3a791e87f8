import { expect, test } from '@jest/globals';
import type { ReplicationPlan } from '@incus/db/repositories/replication/replication-plans.js';
import { type Batch, Timetable } from './timetable.js';

const WALL_MS = Date.parse('2026-01-01T00:00:00Z');

/** An instance on member 1 that is copied to member 2 every minute. @param ageMs Undefined: there is no copy. */
function planOf(id: number, ageMs: number | undefined, snapshots: readonly number[] = []): ReplicationPlan {
  const volumes = [{ id, pool: 'pool', snapshots: snapshots.map((one) => ({ id: one })) }];
  const takenAt = ageMs === undefined ? undefined : new Date(WALL_MS - ageMs).toISOString();
  return {
    instance: { id, nodeId: 1, config: {}, expandedConfig: { 'replication.interval': '1m' } },
    shared: [],
    ...{ volumes, targets: [{ id: 2 }], replicas: [{ nodeId: 2, state: 'copy', takenAt, volumes, durationMs: 0 }] },
    standIns: [],
  } as unknown as ReplicationPlan;
}

function timetableOf(plans: readonly ReplicationPlan[]): Timetable {
  const timetable = new Timetable();
  timetable.follow(
    plans.map((plan) => [plan]),
    0,
    WALL_MS,
  );
  return timetable;
}

test('of 500 overdue copies four are updated at once, and first copies leave room for the others', () => {
  const timetable = timetableOf(Array.from({ length: 500 }, (_, id) => planOf(id, id < 250 ? undefined : 90_000)));
  expect(timetable.begin(0).map(([{ instanceId }]) => instanceId)).toEqual([0, 1, 250, 251]);
  expect([timetable.begin(1), timetable.nextMs]).toEqual([[], Infinity]);
});

test('the overdue copies of one project leave slots for those of a different one', () => {
  const ofProject = (project: string, plan: ReplicationPlan): ReplicationPlan => ({ ...plan, instance: { ...plan.instance, project } });
  const busy = Array.from({ length: 50 }, (_, id) => ofProject('busy', planOf(id, 900_000)));
  const begun = timetableOf([...busy, ofProject('quiet', planOf(99, 90_000))]).begin(0);
  expect(begun.map(([{ instanceId }]) => instanceId)).toEqual([0, 1, 2, 3, 99]);
});

test('an update begins early enough to end within the interval, also after a restart of the daemon', () => {
  const timetable = timetableOf([planOf(1, 20_000)]);
  expect(timetable.nextMs).toBe(39_500);
  for (const batch of timetable.begin(40_000)) timetable.finish(batch, () => 'done', 40_000, 44_000);
  expect(timetable.nextMs).toBe(93_500);
});

test('a snapshot that is taken during an update is sent right after it', () => {
  const timetable = timetableOf([planOf(1, undefined)]);
  const batches = timetable.begin(0);
  timetable.follow([[planOf(1, undefined, [7])]], 10, WALL_MS);
  expect(timetable.begin(10)).toEqual([]);
  for (const batch of batches) timetable.finish(batch, () => 'done', 0, 20);
  expect(timetable.begin(20)).toHaveLength(1);
});

test('failures are retried less and less often, but at least once an interval', () => {
  const timetable = timetableOf([planOf(1, undefined)]);
  const waits = Array.from({ length: 6 }, () => {
    const nowMs = timetable.nextMs;
    for (const batch of timetable.begin(nowMs)) timetable.finish(batch, () => 'failed', nowMs, nowMs);
    return (timetable.nextMs - nowMs) / 1000;
  });
  expect(waits).toEqual([4, 8, 16, 32, 60, 60]);
});

test.each([
  ['slow', [360, 660, 1260, 2460, 3660, 3660]],
  ['long-pause', [4, 660, 1260, 2460, 3660, 3660]],
] as const)('updates that end as %s are retried after %j s', (outcome, expected) => {
  const timetable = timetableOf([planOf(1, undefined)]);
  const seconds = Array.from({ length: 6 }, () => {
    const nowMs = timetable.nextMs;
    for (const batch of timetable.begin(nowMs)) timetable.finish(batch, () => outcome, nowMs, nowMs);
    return (timetable.nextMs - nowMs) / 1000;
  });
  expect(seconds).toEqual(expected);
});

const idsIn = (batches: readonly Batch[]): number[][] => batches.map((batch) => batch.map(({ instanceId }) => instanceId));

test('a group is updated together, does not wait for a first copy, and is updated again after it', () => {
  const timetable = new Timetable();
  timetable.follow([[planOf(1, 90_000), planOf(2, 0), planOf(3, undefined)]], 0, WALL_MS);
  const batches = timetable.begin(0);
  expect(idsIn(batches)).toEqual([[1, 2], [3]]);
  for (const batch of batches) timetable.finish(batch, () => 'done', 0, 10);
  const again = timetable.begin(10);
  expect(idsIn(again)).toEqual([[3, 1, 2]]);
  for (const batch of again) timetable.finish(batch, () => 'done', 10, 20);
  expect(timetable.begin(50_000)).toEqual([]);
});

test.each([
  ['failed', 4_000, [2, 1]],
  ['slow', 59_500, [1]],
] as const)('after one update of a group has ended as %s, the next begins at %d ms with %j', (outcome, nextMs, ids) => {
  const timetable = new Timetable();
  timetable.follow([[planOf(1, 90_000), planOf(2, 0)]], 0, WALL_MS);
  for (const batch of timetable.begin(0)) timetable.finish(batch, ({ instanceId }) => (instanceId === 2 ? outcome : 'done'), 0, 0);
  expect(timetable.nextMs).toBe(nextMs);
  expect(idsIn(timetable.begin(nextMs))).toEqual([ids]);
});
