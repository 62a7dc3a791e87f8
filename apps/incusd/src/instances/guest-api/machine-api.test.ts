import { type IncomingMessage, request as httpRequest } from 'node:http';
import { text } from 'node:stream/consumers';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { duplexPair } from '@incus/drivers/sftp/duplex-pair.js';
import type { FakeDriver } from '@incus/drivers/instance/fake/fake.driver.js';
import { type Answer, DaemonSlice } from '../../../../../test/fixtures/daemon-slice.js';
import { until } from '../../../../../test/fixtures/until.js';
import { InstanceRuntime } from '../core/instance-runtime.js';

let slice: DaemonSlice;

beforeAll(async () => {
  slice = await DaemonSlice.start();
  await slice.addPool();
  await done(
    slice.ask('POST', '/1.0/instances', { name: 'mine', type: 'virtual-machine', source: { type: 'none' }, config: { 'user.foo': 'bar' } }),
  );
  await done(slice.ask('PUT', '/1.0/instances/mine/state', { action: 'start' }));
});
afterAll(() => slice.dispose());

const driver = (): FakeDriver => slice.get(InstanceRuntime).driver('virtual-machine') as FakeDriver;
const done = async (answer: Promise<Answer>): Promise<void> => expect(await slice.outcome(await answer)).toBe('');

/** As the agent of a guest does. */
async function ask(path: string, method = 'GET', body?: string): Promise<{ readonly status: number; readonly body: unknown }> {
  const [ours, theirs] = duplexPair();
  driver().guestServing?.serve('mine', theirs);
  const reply = await new Promise<IncomingMessage>((resolve, reject) => {
    const sent = httpRequest({ path, method, createConnection: () => ours }, resolve);
    sent.once('error', reject);
    sent.end(body);
  });
  return { status: reply.statusCode ?? 0, body: JSON.parse(await text(reply)) };
}

test('an agent gets the answers of the guest API in envelopes', async () => {
  expect(driver().guestServing?.find('mine')?.name).toBe('mine');
  expect(driver().guestServing?.find('other')).toBeUndefined();
  expect(await ask('/1.0')).toMatchObject({ status: 200, body: { type: 'sync', metadata: { state: 'Started', api_version: '1.0' } } });
  expect(await ask('/1.0/config/user.foo')).toMatchObject({ status: 200, body: { metadata: 'bar' } });
  expect(await ask('/1.0/config/limits.cpu')).toMatchObject({ status: 403, body: { type: 'error', error: 'not authorized' } });
  expect((await ask('/1.0', 'PATCH', '{"state":"Ready"}')).status).toBe(200);
  expect(await slice.ok('GET', '/1.0/instances/mine')).toMatchObject({ status: 'Ready' });
});

test('an agent hears of changes for as long as its guest may know', async () => {
  const set = (config: object): Promise<unknown> => slice.ok('PATCH', '/1.0/instances/mine', { config });
  await set({ 'user.foo': 'baz' });
  await until(() => driver().told.length > 0, 5_000, 'the agent to be told');
  expect(driver().told).toMatchObject([{ key: 'mine', event: { type: 'config', metadata: { key: 'user.foo', value: 'baz' } } }]);
  await set({ 'security.guestapi': 'false' });
  const before = driver().told.length;
  await set({ 'user.foo': 'secret' });
  expect(driver().told).toHaveLength(before);
});
