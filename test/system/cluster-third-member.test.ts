import { afterEach, beforeEach, expect, test } from '@jest/globals';
import { FakeCluster } from '../fixtures/fake-cluster.js';

let cluster: FakeCluster;
beforeEach(async () => {
  cluster = await FakeCluster.start('third', 3);
}, 120_000);
afterEach(() => cluster.dispose(), 60_000);

test('a cluster survives the loss of its first member as soon as the third has joined', async () => {
  await cluster.member(1).crash();
  cluster.ok(3, 'profile', 'create', 'late');
  expect(cluster.ok(2, 'profile', 'list', '--format', 'csv')).toContain('late');
}, 60_000);
