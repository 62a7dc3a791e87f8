import { afterAll, afterEach, beforeAll, expect, jest, test } from '@jest/globals';
import type { PoolAnswer } from '@incus/drivers/storage/contract/pools.js';
import { DaemonSlice } from '../../../../../test/fixtures/daemon-slice.js';
import { SilentPools } from './silent-pools.js';

type Parts = ConstructorParameters<typeof SilentPools>;

let slice: DaemonSlice;

beforeAll(async () => {
  slice = await DaemonSlice.start();
  await slice.becomeMember();
  await slice.ok('PATCH', '/1.0', { config: { 'cluster.healing_threshold': '20' } });
});
afterEach(() => void jest.restoreAllMocks());
afterAll(() => slice.dispose());

test.each<[PoolAnswer, number]>([
  ['yes', 0],
  ['error', 0],
  ['silence', 1],
])('after a minute of the answer "%s", instances are given away %d times', async (answer, times) => {
  let given = 0;
  const pools = new SilentPools(
    slice.store,
    { others: () => [{}], callAll: async () => [{ node: { name: 'two' }, value: true }] } as unknown as Parts[1],
    { byName: () => new Map([['remote', { name: 'remote', driver: 'ceph', config: {} }]]) } as unknown as Parts[2],
    { isUsable: () => true, answerOf: async () => answer } as unknown as Parts[3],
    { runningIn: () => new Set([1]), giveAway: async () => void given++, forget: () => undefined } as unknown as Parts[4],
    console as unknown as Parts[5],
  );
  await pools['round']();
  jest.spyOn(performance, 'now').mockReturnValue(performance.now() + 60_000);
  await pools['round']();
  expect(given).toBe(times);
  expect(await pools.answers('remote')).toBe(answer === 'yes');
});
