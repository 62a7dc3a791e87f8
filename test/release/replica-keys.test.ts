/** A failover to a replica from before a rebuild, in a cluster with fake drivers. */
import { afterAll, beforeAll, expect, jest, test } from '@jest/globals';
import type { InstanceReplication } from '@incus/api/instances/replication.js';
import { FakeCluster } from '../fixtures/fake-cluster.js';
import { powerOff } from '../fixtures/fence.js';
import { until } from '../fixtures/until.js';

jest.setTimeout(240_000);

let cluster: FakeCluster;

const ok = (line: string): string => cluster.member(1).ok(line.split(' '), { client: 'ours' }).trim();

beforeAll(async () => {
  cluster = await FakeCluster.start('replica-keys', 3);
  cluster.importImage('base');
  ok('storage create local dir');
  ok('config set cluster.offline_threshold=11 cluster.healing_threshold=11 cluster.cold_start_wait=0');
});

afterAll(async () => {
  await powerOff(cluster.member(3));
  await cluster.dispose();
});

test('the instance gets the keys of the root disk that it runs, and keeps its limits', async () => {
  ok('launch base web --storage local --target m2 -c environment.VERSION=1 -c replication.members=m2,m3');
  await until(() => ok('protection list -f csv -c f').includes('AUTOMATIC'), 60_000, 'the replica');
  await powerOff(cluster.member(3));
  ok('rebuild base web --force');
  ok('config set web environment.VERSION=2 limits.processes=500');
  await powerOff(cluster.member(2));
  await cluster.member(3).launch();

  const place = (): string => cluster.member(1).incus(['list', '-f', 'csv', '-c', 'sL']).stdout.trim();
  await until(() => place() === 'RUNNING,m3', 90_000, 'the failover');
  expect(ok('config get web environment.VERSION')).toBe('1');
  expect(ok('config get web limits.processes')).toBe('500');
  const { last_failover } = JSON.parse(ok('query /1.0/x-replication/web')) as InstanceReplication;
  expect(last_failover?.earlier_image).toBe(ok('config get web volatile.base_image').slice(0, 12));
});
