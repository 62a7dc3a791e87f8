/** The schedules of a stack whose services change. `test/release/stack-series.test.ts` has a repository. */
import { afterAll, afterEach, beforeAll, expect, test } from '@jest/globals';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { ensureBackupJob } from '@incus/db/repositories/backups/backup-jobs.repository.js';
import { insertBackupRepository } from '@incus/db/repositories/backups/backup-repositories.repository.js';
import { insertBackupRecord } from '@incus/db/repositories/backups/backup-records.repository.js';
import { findSeries, takeSeries } from '@incus/db/repositories/backups/backup-series.repository.js';
import { getInstance } from '@incus/db/repositories/instances/instances.repository.js';
import { coveredByStack } from '@incus/db/repositories/stacks/stack-series.repository.js';
import { DaemonSlice } from '../../../../../../test/fixtures/daemon-slice.js';
import { BackupScheduler } from '../backup-scheduler.js';
import { isDue, type JobPlan, keyOf, listJobPlans, renderJob } from './job-plans.js';

const STACK = '/1.0/x-stacks/shop';
const DAILY = { 'backups.repository': 'r', 'backups.schedule': '@daily' };
const COVERED = '2020-01-01T00:00:00.000Z';

let slice: DaemonSlice;

beforeAll(async () => {
  slice = await DaemonSlice.start();
  await slice.get(BackupScheduler).stop();
  await slice.addPool();
  await slice.store.transaction(async (tx) =>
    insertBackupRepository(tx, { name: 'r', description: '', url: `${slice.dir}/absent`, config: {}, secrets: { password: 'x' } }),
  );
});
afterEach(() => done('DELETE', `${STACK}?volumes=true`));
afterAll(() => slice.dispose());

const done = async (method: 'POST' | 'DELETE', url: string, body?: object): Promise<void> =>
  expect(await slice.outcome(await slice.ask(method, url, body))).toBe('');

function apply(...services: string[]): Promise<void> {
  const objects = services.map((name) => ({ kind: 'instance', name, config: { 'backups.volumes': 'stack' } }));
  return done('POST', '/1.0/x-apply', {
    set: 'compose.shop',
    merge: true,
    objects: [{ kind: 'volume', name: 'data', pool: 'pool' }, ...objects],
  });
}

const setOn = (url: string, config: ConfigMap): Promise<unknown> => slice.ok('PATCH', url, { config });
const plans = (kind: JobPlan['kind']): JobPlan[] => slice.store.readNow(listJobPlans).filter((plan) => plan.kind === kind);
const jobOf = (plan: JobPlan) => keyOf({ ...plan, repository: plan.repository! });

function nextTimes(): Set<string> {
  const all = plans('instance');
  return new Set(slice.store.readNow((view) => all.map((plan) => renderJob(view, plan, Date.parse(COVERED)).next_at)));
}

async function backUp(): Promise<void> {
  const all = plans('instance');
  await slice.store.transaction(async (tx) => {
    for (const plan of all) {
      takeSeries(tx, plan.subject!, `series-of-${plan.subject?.name}`);
      ensureBackupJob(tx, jobOf(plan), COVERED);
      const record = { backup: String(plan.subject?.id), subject: '', createdAt: COVERED };
      insertBackupRecord(tx, jobOf(plan).repositoryId, `series-of-${plan.subject?.name}`, record);
    }
  });
}

test('a stack that comes up again keeps its hour, and makes up once for the backups that it has missed', async () => {
  await apply('db', 'web');
  await setOn(STACK, DAILY);
  await backUp();
  const times = nextTimes();
  await done('DELETE', STACK);
  await apply('web', 'db');
  expect(nextTimes()).toEqual(times);
  expect(plans('instance').map(({ state }) => state?.coveredUntil)).toEqual([COVERED, COVERED]);
  expect(plans('instance').filter((plan) => isDue(plan, Date.now()))).toHaveLength(1);
});

test('a service with a new name takes up the schedule where its stack stands', async () => {
  await apply('db');
  await setOn(STACK, DAILY);
  await backUp();
  const times = nextTimes();
  await done('DELETE', STACK);
  await apply('database');
  expect(nextTimes()).toEqual(times);
  const key = jobOf(plans('instance')[0]!);
  expect(slice.store.readNow((view) => coveredByStack(view, getInstance(view, 'default', 'database'), key))).toBe(COVERED);
});

test('a service that is created again with a shorter retention does not take over the backups that it would prune', async () => {
  const seriesOf = (name: string): string | undefined =>
    slice.store.readNow((view) => findSeries(view, { kind: 'instance', id: getInstance(view, 'default', name).id }))?.name;
  await apply('db', 'web');
  await setOn(STACK, { ...DAILY, 'backups.keep': '3' });
  await setOn('/1.0/instances/db', { 'backups.keep': '30' });
  await backUp();
  await done('DELETE', STACK);
  await apply('db', 'web');
  expect(['db', 'web'].map(seriesOf)).toEqual(['series-of-db', 'series-of-web']);
  for (const name of ['db', 'web']) await done('DELETE', `/1.0/instances/${name}`);
  await apply('db', 'web');
  expect(['db', 'web'].map(seriesOf)).toEqual([undefined, 'series-of-web']);
});

test('a stack has one drill, also if its services differ in their schedules or one has the key itself', async () => {
  await apply('db', 'web', 'cache');
  await setOn(STACK, { ...DAILY, 'backups.drill.schedule': '@weekly' });
  await setOn('/1.0/instances/cache', { 'backups.schedule': '@hourly' });
  expect(plans('drill')).toHaveLength(1);
  await setOn('/1.0/instances/web', { 'backups.drill.schedule': '@weekly' });
  expect(plans('drill').map(({ subject }) => subject?.name)).toEqual(['web']);
});
