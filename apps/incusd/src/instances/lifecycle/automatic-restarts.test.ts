import { afterAll, beforeAll, expect, test } from '@jest/globals';
import type { FakeDriver } from '@incus/drivers/instance/fake/fake.driver.js';
import { type Answer, DaemonSlice } from '../../../../../test/fixtures/daemon-slice.js';
import { until } from '../../../../../test/fixtures/until.js';
import { AutomaticRestarts } from './automatic-restarts.js';
import { InstanceRuntime } from '../core/instance-runtime.js';

let slice: DaemonSlice;
beforeAll(async () => {
  slice = await DaemonSlice.start();
  await slice.ok('POST', '/1.0/storage-pools', { name: 'pool', driver: 'dir' });
  const devices = { root: { type: 'disk', path: '/', pool: 'pool' } };
  await done(
    slice.ask('POST', '/1.0/instances', { name: 'c1', source: { type: 'none' }, devices, config: { 'boot.autorestart': 'true' } }),
  );
});
afterAll(() => slice.dispose());

const done = async (answer: Promise<Answer>): Promise<void> => expect(await slice.outcome(await answer)).toBe('');
const state = (action: string): Promise<void> => done(slice.ask('PUT', '/1.0/instances/c1/state', { action, force: true }));

test('each instance gets at most ten automatic restarts a minute', () => {
  const restarts = new AutomaticRestarts();
  const allowed = (id: number, fromMs: number): number =>
    Array.from({ length: 20 }, (_, index) => restarts.allow(id, fromMs + index)).filter(Boolean).length;
  expect([allowed(1, 0), allowed(2, 0), allowed(1, 30_000), allowed(1, 60_000 + 9)]).toEqual([10, 10, 0, 10]);
});

test('boot.autorestart restarts an instance that ended by itself, but not one that a user stopped', async () => {
  await state('start');
  (slice.get(InstanceRuntime).driver('container') as FakeDriver).end('c1');
  const restarts = (): string[] => slice.actions().filter((action) => action.startsWith('instance-restarted'));
  await until(() => restarts().length > 0, 10_000, 'the restart');
  await state('stop');
  expect(slice.get(InstanceRuntime).runningIds()).toEqual([]);
  expect(restarts()).toHaveLength(1);
});
