/** Exports that one member of a cluster passes on from a different one. */
import { randomBytes } from 'node:crypto';
import { readdirSync, readFileSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { FakeCluster } from '../fixtures/fake-cluster.js';
import { until } from '../fixtures/until.js';

let cluster: FakeCluster;
let file: string;

beforeAll(async () => {
  cluster = await FakeCluster.start('direct', 2);
  for (const more of [['--target=m1'], ['--target=m2'], []]) cluster.ok(1, 'storage', 'create', 'p', 'dir', ...more);
  cluster.ok(1, 'create', '--empty', 'c', '-s', 'p', '--target=m2');
  writeFileSync(join(cluster.member(2).dir, 'containers/c/rootfs/data'), randomBytes(20 << 20));
  file = join(cluster.member(1).dir, 'c.tar');
});
afterAll(() => cluster.dispose());

test('an export through a different member can be imported', () => {
  cluster.member(1).ok(['export', 'c', file], { client: 'ours' });
  cluster.member(1).ok(['import', file, 'd'], { client: 'ours' });
  expect(statSync(join(cluster.member(1).dir, 'containers/d/rootfs/data')).size).toBe(20 << 20);
});

test('an export fails when its member is killed, and the older file stays', async () => {
  const { dir } = cluster.member(1);
  const partial = (): string[] => readdirSync(dir).filter((name) => name.startsWith('.incus-partial-'));
  writeFileSync(file, 'older');
  // xz is slow enough for the kill to come in the middle.
  const exporting = cluster.member(1).incusInBackground(['export', 'c', file, '--force', '--compression=xz -T1']);
  await until(() => partial().length > 0, 20_000, 'the download to begin');
  await cluster.member(2).crash();
  expect([await exporting, readFileSync(file, 'utf8'), partial()]).toEqual([1, 'older', []]);
});
