import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { loseAndRestore } from '../fixtures/failover-scenario.js';
import { ReplicatedPair } from '../fixtures/replicated-pair.js';
import { until } from '../fixtures/until.js';

/** One failover of a container on `dir`. `test/release/replication.test.ts` has the other faults, pools and VMs. */

let pair: ReplicatedPair;

beforeAll(async () => {
  pair = await ReplicatedPair.start();
  pair.createPool('local', 'dir');
  pair.launchCounter('web', 'local');
}, 300_000);

afterAll(() => pair.dispose(), 120_000);

test('a running container gets a copy, runs from it when its daemon freezes, and returns with all its data', async () => {
  expect(pair.refusal('config', 'set', 'web', 'replication.members=w')).toContain('"w" is a witness');
  pair.ok('config', 'set', 'web', 'replication.members=m2', 'replication.interval=5s');
  await pair.enableHealing(11);
  await loseAndRestore(pair, 'web', 'local', 'frozen daemon');
}, 600_000);

test('a copy is in no list, and goes when the key is unset', async () => {
  await pair.untilCurrent('web');
  expect(pair.ok('replication', 'list', '--format', 'csv', '--columns', 'nLcsA')).toBe('web,m1,m2,CURRENT,AUTOMATIC');
  expect(pair.ok('storage', 'volume', 'list', 'local', '--format', 'csv')).not.toMatch(/replica|m2/);
  expect(pair.trees('m2', 'local')).not.toEqual([]);
  pair.ok('config', 'unset', 'web', 'replication.members');
  await until(() => pair.trees('m2', 'local').length === 0, 30_000, 'the copy to go');
}, 300_000);
