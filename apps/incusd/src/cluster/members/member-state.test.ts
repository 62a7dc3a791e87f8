import { afterAll, beforeAll, expect, test } from '@jest/globals';
import type { ClusterMemberState } from '@incus/api/cluster/cluster.js';
import { DaemonSlice } from '../../../../../test/fixtures/daemon-slice.js';

let slice: DaemonSlice;
beforeAll(async () => {
  slice = await DaemonSlice.start();
  await slice.ok('POST', '/1.0/storage-pools', { name: 'p', driver: 'dir' });
});
afterAll(() => slice.dispose());

test('a standalone server reports its state under the name "none", as `incus cluster info none` asks', async () => {
  const state: ClusterMemberState = await slice.ok('GET', '/1.0/cluster/members/none/state');
  expect(state.sysinfo.total_ram).toBeGreaterThan(0);
  expect(Object.keys(state.storage_pools)).toEqual(['p']);
  expect(await slice.ask('GET', '/1.0/cluster/members/other/state')).toMatchObject({ status: 404, error: 'Cluster member not found' });
});
