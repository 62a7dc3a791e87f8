import { afterAll, afterEach, beforeAll, expect, jest, test } from '@jest/globals';
import { getInstance } from '@incus/db/repositories/instances/instances.repository.js';
import { DaemonSlice } from '../../../../../test/fixtures/daemon-slice.js';
import { DescriptionKeeper } from '../exports/description-keeper.js';
import { InstanceUpdateService } from './instance-update.service.js';
import { type Activity, InstanceRuntime } from '../core/instance-runtime.js';
import { ConfigChecks } from '../admission/config-checks.js';

const COUNT = 24;

let slice: DaemonSlice;
beforeAll(async () => {
  slice = await DaemonSlice.start();
  await slice.addPool();
  for (let index = 0; index < COUNT; index++)
    expect(await slice.outcome(await slice.ask('POST', '/1.0/instances', { name: `i${index}`, source: { type: 'none' } }))).toBe('');
  await slice.get(DescriptionKeeper).settled();
});
afterAll(() => slice.dispose());
afterEach(() => {
  jest.useRealTimers();
  jest.restoreAllMocks();
});

/** Holds the lock of an instance. @returns How to give it back. */
function hold(runtime: InstanceRuntime, id: number, activity: Activity): () => void {
  let release = (): void => undefined;
  const released = new Promise<void>((resolve) => (release = resolve));
  void runtime.exclusive(id, activity, () => released);
  return release;
}

test('a changed profile key does not wait for the lock of a stopped instance', async () => {
  const { id } = slice.store.readNow((view) => getInstance(view, 'default', 'i0'));
  const release = hold(slice.get(InstanceRuntime), id, 'export');
  const locks = jest.spyOn(slice.get(InstanceRuntime), 'exclusiveSoon');
  const { error } = await slice.ask('PATCH', '/1.0/profiles/default', { config: { 'user.a': '1' } });
  release();
  expect([error, locks.mock.calls]).toEqual(['', []]);
});

test('a profile changes although one of its instances is deleted during the checks', async () => {
  expect(await slice.outcome(await slice.ask('POST', '/1.0/instances', { name: 'brief', source: { type: 'none' } }))).toBe('');
  jest.spyOn(ConfigChecks.prototype, 'raw').mockImplementationOnce(async () => {
    await slice.outcome(await slice.ask('DELETE', '/1.0/instances/brief'));
  });
  await slice.ok('PATCH', '/1.0/profiles/default', { config: { 'user.a': '2' } });
  expect((await slice.ask('GET', '/1.0/instances/brief')).error).toContain('not found');
});

test('a changed device reaches every instance, but not all at the same time', async () => {
  await slice.get(DescriptionKeeper).settled();
  const changes = slice.get(InstanceUpdateService);
  const follow = changes.followProfile.bind(changes);
  let [now, most] = [0, 0];
  const followed = jest.spyOn(changes, 'followProfile').mockImplementation(async (before) => {
    most = Math.max(most, ++now);
    await follow(before).finally(() => now--);
  });
  await slice.ok('PATCH', '/1.0/profiles/default', { devices: { eth0: { type: 'nic', nictype: 'p2p' } } });
  expect(followed).toHaveBeenCalledTimes(COUNT);
  expect(most).toBeLessThan(COUNT);
});

test('a request waits for the write of backup.yaml without a time limit', async () => {
  const runtime = slice.get(InstanceRuntime);
  jest.useFakeTimers();
  const release = hold(runtime, 1, 'describe');
  const request = runtime.exclusiveSoon(1, 'update', async () => 'done');
  await jest.advanceTimersByTimeAsync(60_000);
  release();
  expect(await request).toBe('done');
});
