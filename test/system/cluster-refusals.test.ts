/** A command that is refused changes nothing. */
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
  cluster.ok(1, 'create', '--empty', 'taken', '--storage', 'default', '--target', 'm1');
  for (const name of ['web', 'taken']) expect(cluster.refused(1, 'copy', 'web', name, '--target', 'm2')).toContain('already exists');
  // Shorter than the 30 s for which a source waits.
  await until(() => !cluster.ok(1, 'operation', 'list', '--format', 'csv').includes('RUNNING'), 3000, 'the source to end its operation');
});

test.each([
  ['protected', ['--config', 'security.protection.delete=true'], ['delete', 'protected', '--force'], 'Instance is protected'],
  ['ephemeral', ['--ephemeral'], ['rebuild', 'ephemeral', '--empty', '--force'], 'the stop before its rebuild would delete it'],
  ['snapshotted', [], ['rebuild', 'snapshotted', '--empty', '--force'], 'has snapshots'],
])('a %s instance keeps running when a forced command is refused, also in a dry run', (name, flags, command, error) => {
  cluster.ok(1, 'create', '--empty', name, '--storage', 'default', '--target', 'm2', ...flags);
  cluster.ok(1, 'snapshot', 'create', name);
  cluster.ok(1, 'start', name);
  for (const more of [['--dry-run'], []])
    expect(cluster.member(1).incus([...command, ...more], { client: 'ours' }).stderr).toContain(error);
  expect(cluster.ok(1, 'list', name, '--format', 'csv', '--columns', 's').trim()).toBe('RUNNING');
});

test('a dry run of a move between members names the volume and the target', () => {
  cluster.ok(1, 'storage', 'volume', 'create', 'default', 'data', '--target', 'm1');
  const move = ['storage', 'volume', 'move', 'default/data', 'default/data', '--destination-target', 'm2', '--dry-run'];
  const { stdout } = cluster.member(1).incus(move, { client: 'ours' });
  expect(stdout).toBe('Would move volume default/data (to default/data in project "default" on member "m2")\n');
  expect(cluster.ok(1, 'storage', 'volume', 'show', 'default', 'data')).toContain('location: m1');
});
