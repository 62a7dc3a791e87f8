import { afterAll, beforeAll, expect, test } from '@jest/globals';
import type { Server } from '@incus/api/server/server.js';
import { REMOVED_SETTINGS } from '@incus/api/values/removed-keys.js';
import { writeServerConfig } from '@incus/db/repositories/server/server-config.repository.js';
import { DaemonSlice } from '../../../../test/fixtures/daemon-slice.js';

let slice: DaemonSlice;

beforeAll(async () => {
  slice = await DaemonSlice.start();
});
afterAll(() => slice.dispose());

const config = async (): Promise<Server['config']> => (await slice.ok<Server>('GET', '/1.0')).config;

test.each(Object.entries(REMOVED_SETTINGS))('setting %s names its replacement', async (key, instead) => {
  expect((await slice.ask('PATCH', '/1.0', { config: { [key]: 'true' } })).error).toContain(`removed in 0.6.0, ${instead}`);
  expect(await config()).not.toHaveProperty([key]);
});

test('before the schema step, the row of a removed key blocks no change, and can be unset', async () => {
  await slice.store.transaction((tx) => writeServerConfig(tx, { 'apply.rewind_all': 'true' }));
  await slice.ok('PUT', '/1.0', { config: { ...(await config()), 'user.note': 'new' } });
  expect(await config()).toMatchObject({ 'apply.rewind_all': 'true', 'user.note': 'new' });
  await slice.ok('PATCH', '/1.0', { config: { 'apply.rewind_all': '' } });
  expect(await config()).not.toHaveProperty(['apply.rewind_all']);
});
