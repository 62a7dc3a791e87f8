import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { Fault } from '@incus/base/fault.js';
import { DaemonSlice } from '../../../../../test/fixtures/daemon-slice.js';

const VOLUMES = '/1.0/storage-pools/pool/volumes/custom';
let slice: DaemonSlice;

async function post(collection: string, body: object): Promise<string> {
  const answer = await slice.ask('POST', collection, body);
  return answer.status === 202 ? slice.outcome(answer) : answer.error;
}

beforeAll(async () => {
  slice = await DaemonSlice.start();
  await slice.addPool();
  await post('/1.0/instances', { name: 'c', source: { type: 'none' } });
  await post(VOLUMES, { name: 'v' });
  Object.assign(slice.pools.pools, { sync: () => Promise.reject(new Fault('internal', 'The disk has not taken the data')) });
});
afterAll(() => slice.dispose());

test.each([
  ['/1.0/instances', { source: { type: 'none' } }],
  ['/1.0/instances', { source: { type: 'copy', source: 'c' } }],
  ['/1.0/instances/c/snapshots', {}],
  [VOLUMES, {}],
  [VOLUMES, { source: { type: 'copy', name: 'v', pool: 'pool' } }],
  [`${VOLUMES}/v/snapshots`, {}],
  ['/1.0/storage-pools/pool/buckets', {}],
])('POST %s %j is not committed unless its data is on disk', async (collection, body) => {
  expect(await post(collection, { name: 'new', ...body })).toContain('has not taken the data');
  expect((await slice.ask('GET', `${collection}/new`)).status).toBe(404);
  expect(slice.local.journal.list()).toEqual([]);
});
