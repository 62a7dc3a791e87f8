import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { FakeCluster } from '../fixtures/fake-cluster.js';
import { until } from '../fixtures/until.js';

let cluster: FakeCluster;

beforeAll(async () => {
  cluster = await FakeCluster.start('copies', 2);
  cluster.ok(1, 'storage', 'create', 'default', 'dir', '--target', 'm1');
  cluster.ok(1, 'storage', 'create', 'default', 'dir', '--target', 'm2');
  cluster.ok(1, 'storage', 'create', 'default', 'dir');
});

afterAll(() => cluster.dispose());

test('a copy that the target member refuses leaves no operation running on the source', async () => {
  cluster.ok(1, 'create', '--empty', 'web', '--storage', 'default', '--target', 'm1');
  expect(cluster.refused(1, 'copy', 'web', 'web', '--target', 'm2')).toContain('already exists');
  // Shorter than the 30 s for which a source waits.
  await until(() => !cluster.ok(1, 'operation', 'list', '--format', 'csv').includes('RUNNING'), 3000, 'the source to end its operation');
});
