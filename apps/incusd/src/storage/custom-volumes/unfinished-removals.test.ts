import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { conflict } from '@incus/base/fault.js';
import { DaemonSlice } from '../../../../../test/fixtures/daemon-slice.js';
import { until } from '../../../../../test/fixtures/until.js';

let slice: DaemonSlice;
beforeAll(async () => {
  slice = await DaemonSlice.start();
  await slice.addPool();
});
afterAll(() => slice.dispose());

test('the data of a deleted volume goes by itself when it is no longer busy', async () => {
  const path = join(slice.dir, 'storage-pools/pool/custom/default_busy');
  await slice.ok('POST', '/1.0/storage-pools/pool/volumes/custom', { name: 'busy' });
  expect(existsSync(path)).toBe(true);
  for (const reason of ['in use', 'still in use']) slice.pools.failNext('deleteVolume', conflict(reason));
  const { error } = await slice.ask('DELETE', '/1.0/storage-pools/pool/volumes/custom/busy');
  expect(error).toBe('The volume is deleted, and the server keeps trying to remove its data: in use');
  await until(() => slice.local.journal.list().length === 0, 20_000, 'the removal');
  expect(existsSync(path)).toBe(false);
});
