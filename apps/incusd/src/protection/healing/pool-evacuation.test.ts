import { afterAll, beforeAll, expect, jest, test } from '@jest/globals';
import type { Warning } from '@incus/api/server/warning.js';
import { getInstance } from '@incus/db/repositories/instances/instances.repository.js';
import { DaemonSlice } from '../../../../../test/fixtures/daemon-slice.js';
import { until } from '../../../../../test/fixtures/until.js';
import { MovableInstances } from '../../cluster/evacuation/movable-instances.js';
import { PoolEvacuation } from './pool-evacuation.js';

let slice: DaemonSlice;

beforeAll(async () => {
  slice = await DaemonSlice.start();
  await slice.becomeMember();
  await slice.addPool();
});
afterAll(() => slice.dispose());

test('a service does not leave a silent pool while one of its stack runs from a different pool, and a warning says so', async () => {
  const objects = ['db', 'web'].map((name) => ({
    kind: 'instance',
    name: `shop-${name}`,
    state: 'running',
    config: { 'user.compose.service': name },
  }));
  expect(await slice.outcome(await slice.ask('POST', '/1.0/x-apply', { set: 'compose.shop', objects }))).toBe('');
  const [db = 0, web = 0] = objects.map(({ name }) => slice.store.readNow((view) => getInstance(view, 'default', name)).id);
  const plan = jest.spyOn(slice.get(MovableInstances), 'plan');
  const offered = async (...ids: number[]): Promise<string[] | undefined> => {
    await slice.get(PoolEvacuation).giveAway(new Set(ids), new Set(['two']), new AbortController().signal);
    return plan.mock.lastCall?.[0].instances.map(({ name }) => name).sort();
  };
  const statusOfWarning = async (): Promise<string | undefined> =>
    (await slice.ok<Warning[]>('GET', '/1.0/warnings?recursion=1')).find((one) => one.last_message.includes('"shop-web" runs from'))
      ?.status;

  expect(await offered(db)).toEqual([]);
  await until(async () => (await statusOfWarning()) === 'new', 5_000, 'the warning');
  expect(await offered(db, web)).toEqual(['shop-db', 'shop-web']);
  slice.get(PoolEvacuation).forget();
  await until(async () => (await statusOfWarning()) !== 'new', 5_000, 'the end of the warning');
}, 60_000);
