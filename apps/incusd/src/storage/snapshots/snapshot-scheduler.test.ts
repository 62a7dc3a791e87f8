import { existsSync, readdirSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, afterEach, beforeAll, beforeEach, expect, test } from '@jest/globals';
import type { StorageVolumeSnapshot } from '@incus/api/storage/storage-volume.js';
import type { AbortSignalLike, Clock, ConfirmedMs } from '@incus/base/clock.js';
import { pino } from 'pino';
import { DaemonSlice } from '../../../../../test/fixtures/daemon-slice.js';
import { until } from '../../../../../test/fixtures/until.js';
import { OperationsService } from '../../core/operations/operations.service.js';
import { InstanceSnapshotKind } from '../../instances/snapshots/instance-snapshot-kind.js';
import { VolumeSnapshotKind } from '../volume-snapshots/volume-snapshot-kind.js';
import type { SnapshotKind } from './snapshot-kind.js';
import { SnapshotScheduler } from './snapshot-scheduler.js';
import { Snapshots } from './snapshots.js';
import { confirmed } from '../../../../../test/fixtures/confirmed-time.js';

/** A clock that moves only when the test sets it. */
class HandClock implements Clock {
  private wake: (() => void) | undefined;
  sleepingMs = 0;

  constructor(private now: number) {}

  nowMs(): number {
    return this.now;
  }

  confirmedMs(): ConfirmedMs {
    return confirmed(this.now);
  }

  sleep(ms: number, signal?: AbortSignalLike): Promise<void> {
    this.sleepingMs = ms;
    return new Promise((resolve, reject) => {
      this.wake = resolve;
      signal?.addEventListener('abort', () => reject(new Error('aborted')), { once: true });
    });
  }

  set(date: Date): void {
    this.now = date.getTime();
  }

  advance(ms: number): void {
    this.now += ms;
    this.wake?.();
  }
}

let slice: DaemonSlice;
let clock: HandClock;
let scheduler: SnapshotScheduler;
let kinds: readonly SnapshotKind[];

beforeAll(async () => {
  slice = await DaemonSlice.start();
  // The daemon's own one goes by the real clock: at a full minute it would take snapshots that no test asked for.
  await slice.get(SnapshotScheduler).stop();
  await slice.addPool();
  kinds = [slice.get(VolumeSnapshotKind), slice.get(InstanceSnapshotKind)];
});
afterAll(() => slice.dispose());

// Far ahead: what the tests make is older than any minute the clock shows.
const AT = new Date(2041, 5, 15, 12, 30, 20);

/** @param memberId Key of the member that it works for. */
const schedulerOf = (memberId: number): SnapshotScheduler => {
  const [operations, snapshots] = [slice.get(OperationsService), slice.get(Snapshots)];
  const member = { id: memberId };
  return new SnapshotScheduler(slice.store, clock, member, operations, snapshots, pino({ level: 'silent' }));
};

beforeEach(() => {
  clock = new HandClock(AT.getTime());
  scheduler = schedulerOf(1);
});

afterEach(async () => {
  await scheduler.stop();
  for (const url of (await slice.ok('GET', '/1.0/instances')) as string[]) {
    await slice.outcome(await slice.ask('PUT', `${url}/state`, { action: 'stop', force: true, timeout: -1 }));
    expect(await slice.outcome(await slice.ask('DELETE', url))).toBe('');
  }
});

const create = async (name: string, config: Readonly<Record<string, string>>, start = false): Promise<void> => {
  const post = { name, source: { type: 'none' }, config, start };
  expect(await slice.outcome(await slice.ask('POST', '/1.0/instances', post))).toBe('');
};
const count = async (name: string): Promise<number> => ((await slice.ok('GET', `/1.0/instances/${name}/snapshots`)) as string[]).length;
const counts = (...names: string[]): Promise<number[]> => Promise.all(names.map(count));

test('takes what is due, of running instances unless stopped ones are meant too', async () => {
  await create('due', { 'snapshots.schedule': '30 12 * * *' }, true);
  await create('later', { 'snapshots.schedule': '31 12 * * *' }, true);
  await create('stopped', { 'snapshots.schedule': '30 12 * * *' });
  await create('wanted', { 'snapshots.schedule': '30 12 * * *', 'snapshots.schedule.stopped': 'true', 'snapshots.expiry': '1d' });
  await scheduler.tick(kinds);
  expect(await counts('due', 'later', 'stopped', 'wanted')).toEqual([1, 0, 0, 1]);
  // The same minute is not looked at twice.
  await scheduler.tick(kinds);
  expect(await counts('due', 'later')).toEqual([1, 0]);
  clock.advance(60_000);
  await scheduler.tick(kinds);
  expect(await counts('due', 'later')).toEqual([1, 1]);
});

test('a snapshot of this very minute counts when the daemon has just started', async () => {
  const now = new Date();
  await create('due', { 'snapshots.schedule': '* * * * *', 'snapshots.schedule.stopped': 'true' });
  expect(await slice.outcome(await slice.ask('POST', '/1.0/instances/due/snapshots', {}))).toBe('');
  clock.set(now);
  await scheduler.tick(kinds);
  expect(await count('due')).toBe(1);
});

test('a snapshot from the future does not hold up the schedule', async () => {
  await create('due', { 'snapshots.schedule': '* * * * *', 'snapshots.schedule.stopped': 'true' });
  expect(await slice.outcome(await slice.ask('POST', '/1.0/instances/due/snapshots', {}))).toBe('');
  clock.set(new Date(Date.now() - 86_400_000));
  await scheduler.tick(kinds);
  expect(await count('due')).toBe(2);
});

test('schedules of missed minutes run once', async () => {
  await create('due', { 'snapshots.schedule': '32 12 * * *, 33 12 * * *', 'snapshots.schedule.stopped': 'true' });
  await scheduler.tick(kinds);
  clock.advance(5 * 60_000);
  await scheduler.tick(kinds);
  expect(await count('due')).toBe(1);
});

test('a small backward clock jump repeats nothing, and schedules resume after a large one', async () => {
  await create('due', { 'snapshots.schedule': '* * * * *', 'snapshots.schedule.stopped': 'true' });
  await scheduler.tick(kinds);
  clock.advance(-2 * 60_000);
  await scheduler.tick(kinds);
  expect(await count('due')).toBe(1);
  clock.advance(-24 * 3_600_000);
  await scheduler.tick(kinds);
  expect(await count('due')).toBe(2);
});

test('a failed snapshot does not delay the others', async () => {
  const config = { 'snapshots.schedule': '* * * * *', 'snapshots.schedule.stopped': 'true' };
  await create('a-bad', { ...config, 'snapshots.pattern': '%d%d' });
  await create('b-good', config);
  await scheduler.tick(kinds);
  expect(await counts('a-bad', 'b-good')).toEqual([0, 1]);
});

test('removes what has expired, and nothing else', async () => {
  await create('c', {});
  for (const expires_at of ['2041-01-01T00:00:00Z', '2042-01-01T00:00:00Z', '0001-01-01T00:00:00Z']) {
    expect(await slice.outcome(await slice.ask('POST', '/1.0/instances/c/snapshots', { expires_at }))).toBe('');
  }
  await scheduler.tick(kinds);
  expect(await slice.ok('GET', '/1.0/instances/c/snapshots')).toEqual([
    '/1.0/instances/c/snapshots/snap1',
    '/1.0/instances/c/snapshots/snap2',
  ]);
});

test('snapshots of volumes come and expire as those of instances do', async () => {
  const config = {
    'snapshots.schedule': '30 4 29 2 *',
    'snapshots.expiry': '1H',
    'snapshots.expiry.manual': '1d',
    'snapshots.pattern': 'auto-%d',
  };
  await slice.ok('POST', '/1.0/storage-pools/pool/volumes', { name: 's', type: 'custom', config });
  const names = async (): Promise<string[]> => {
    const snapshots: StorageVolumeSnapshot[] = await slice.ok('GET', '/1.0/storage-pools/pool/volumes/custom/s/snapshots?recursion=1');
    return snapshots.map(({ name }) => name);
  };
  const onDisk = join(slice.dir, 'storage-pools/pool/custom-snapshots/default_s');
  clock.set(new Date(2020, 1, 29, 4, 30));
  await scheduler.tick(kinds);
  clock.advance(60_000);
  await scheduler.tick(kinds);
  expect([await names(), readdirSync(onDisk)]).toEqual([['s/auto-0'], ['auto-0']]);
  clock.set(new Date(Date.now() + 2 * 3_600_000));
  await scheduler.tick(kinds);
  expect([await names(), existsSync(onDisk)]).toEqual([[], false]);
  expect(await slice.outcome(await slice.ask('POST', '/1.0/storage-pools/pool/volumes/custom/s/snapshots', { name: 'manual' }))).toBe('');
  await scheduler.tick(kinds);
  expect(await names()).toEqual(['s/manual']);
  clock.advance(24 * 3_600_000);
  await scheduler.tick(kinds);
  expect(await names()).toEqual([]);
});

test('leaves instances and volumes of other members to them', async () => {
  const config = { 'snapshots.schedule': '* * * * *', 'snapshots.schedule.stopped': 'true', 'snapshots.expiry': '1H' };
  await create('c', config);
  await slice.ok('POST', '/1.0/storage-pools/pool/volumes', { name: 'v', type: 'custom', config: { 'snapshots.schedule': '* * * * *' } });
  const snapshots = async (): Promise<number[]> => [
    await count('c'),
    ((await slice.ok('GET', '/1.0/storage-pools/pool/volumes/custom/v/snapshots')) as string[]).length,
  ];
  await schedulerOf(2).tick(kinds);
  expect(await snapshots()).toEqual([0, 0]);
  await scheduler.tick(kinds);
  expect(await snapshots()).toEqual([1, 1]);
  clock.advance(30_000);
  await schedulerOf(2).tick(kinds);
  expect(await snapshots()).toEqual([1, 1]);
  await slice.ok('DELETE', '/1.0/storage-pools/pool/volumes/custom/v');
});

test('runs at once and then at every full minute, until it is stopped', async () => {
  await create('due', { 'snapshots.schedule': '* * * * *', 'snapshots.schedule.stopped': 'true' });
  scheduler.start(kinds);
  await until(() => clock.sleepingMs === 40_000, 5_000, 'the first look to end');
  expect(await count('due')).toBe(1);
  clock.advance(40_000);
  await until(() => clock.sleepingMs === 60_000, 5_000, 'the second look to end');
  expect(await count('due')).toBe(2);
  await scheduler.stop();
});
