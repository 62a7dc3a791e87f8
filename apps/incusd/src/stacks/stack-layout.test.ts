import { afterAll, beforeAll, expect, test } from '@jest/globals';
import type { StackLayout } from '@incus/api/server/stack.js';
import { writeServerConfig } from '@incus/db/repositories/server/server-config.repository.js';
import { DaemonSlice } from '../../../../test/fixtures/daemon-slice.js';

let slice: DaemonSlice;
beforeAll(async () => {
  slice = await DaemonSlice.start();
});
afterAll(() => slice.dispose());

const keepsInit = async (): Promise<boolean | undefined> => (await slice.ok<StackLayout>('GET', '/1.0/x-stack-layouts/shop')).keeps_init;

test('clients get the layout of release 0.5.0 while its key apply.keep_init is stored', async () => {
  await slice.store.transaction((tx) => writeServerConfig(tx, { 'apply.keep_init': 'true' }));
  expect(await keepsInit()).toBe(true);
  await slice.ok('PATCH', '/1.0', { config: { 'apply.keep_init': '' } });
  expect(await keepsInit()).toBeUndefined();
});
