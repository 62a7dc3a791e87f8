import { mkdtempSync, readdirSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { FakeCluster } from '../fixtures/fake-cluster.js';

let cluster: FakeCluster;
const source = mkdtempSync(join(tmpdir(), 'incus-ts-shared-'));

beforeAll(async () => {
  cluster = await FakeCluster.startReal('leave', 2);
}, 120_000);
afterAll(async () => {
  for (const index of [1, 2]) await cluster.member(index).discard();
  await cluster.dispose();
  rmSync(source, { recursive: true });
}, 60_000);

test('a removed member deletes only its own directory of a shared pool', () => {
  const sources = ['m1', 'm2'].flatMap((member) => ['--member-config', `${member}:source=${source}`]);
  cluster.member(1).ok(['storage', 'create', 'shared', 'dir', 'dir.shared=true', ...sources], { client: 'ours' });
  cluster.ok(1, 'storage', 'volume', 'create', 'shared', 'v', '--target', 'm1');
  cluster.ok(1, 'cluster', 'remove', 'm2');
  expect(readdirSync(join(source, '.members'))).toEqual(['1']);
  cluster.ok(1, 'storage', 'volume', 'delete', 'shared', 'v');
  cluster.ok(1, 'storage', 'delete', 'shared');
  expect(readdirSync(source)).toEqual([]);
}, 60_000);
